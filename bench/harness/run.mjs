/** `npm run bench`. CONTRIBUTING.md lists the flags. */
import { writeFileSync } from 'node:fs'
import { availableParallelism, loadavg } from 'node:os'
import { parseArgs } from 'node:util'
import { benchmarkFiles, loadVariants } from './benchmark.mjs'
import { startRedis } from './redis-server.mjs'
import { describeMachine, toMarkdown } from './report.mjs'
import { collectSamples } from './sampling.mjs'
import { setUp } from './setup.mjs'
import { summarize } from './statistics.mjs'
import { fail } from './tools.mjs'

const QUICK_SAMPLING = { rounds: 1, warmups: 0, samples: 1 }

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    quick: { type: 'boolean', default: false },
    write: { type: 'boolean' },
    json: { type: 'boolean' },
    'cpu-prof': { type: 'string' },
  },
})
if (flags.write && flags.only) fail('--write cannot be combined with --only')
const files = benchmarkFiles().filter((file) => file.includes(flags.only))
if (files.length === 0)
  fail(`No benchmark matches "${flags.only}". Available: ${benchmarkFiles().join(', ')}`)

const [load] = loadavg()
if (load > availableParallelism() / 4)
  console.error(`Load average is ${load.toFixed(1)}: expect noisy results.`)
setUp()

const rows = []
const failed = new Set()
for (const file of files) {
  const start = performance.now()
  const recordFailure = (error) => {
    console.error(`${file} failed:`, error)
    failed.add(file)
    return []
  }
  const variants = await loadVariants(file).catch(recordFailure)
  for (const [variant, benchmark] of variants.entries()) {
    rows.push(...(await measure({ file, variant, benchmark }).catch(recordFailure)))
  }
  console.error(`${file}: ${((performance.now() - start) / 1000).toFixed(1)} s`)
}

const args = process.argv.slice(2)
const command = args.length > 0 ? `npm run bench -- ${args.join(' ')}` : 'npm run bench'
const run = { command, machine: describeMachine(), quick: flags.quick, rows, failed: [...failed] }
console.log(flags.json ? JSON.stringify(run, null, 2) : toMarkdown(run))
if (flags.write) writeFileSync(new URL('../../docs/benchmarks.md', import.meta.url), toMarkdown(run))
if (failed.size > 0) process.exitCode = 1

async function measure({ file, variant, benchmark }) {
  const redis = benchmark.needsRedis ? await startRedis() : undefined
  try {
    const samples = await collectSamples({
      file,
      variant,
      benchmark,
      sampling: flags.quick ? QUICK_SAMPLING : benchmark.sampling,
      profileDir: flags['cpu-prof'],
      env: { ...process.env, REDIS_URL: redis?.url },
    })
    return benchmark.rows.map((row) => ({ file, section: benchmark.section, ...summarize(row, samples) }))
  } finally {
    redis?.stop()
  }
}
