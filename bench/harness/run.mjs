/** `npm run bench`. bench/README.md lists the flags. */
import { availableParallelism, loadavg } from 'node:os'
import { parseArgs } from 'node:util'
import { benchmarkFiles, loadVariants } from './benchmark.mjs'
import { recordedRows } from './recorded.mjs'
import { startRedis } from './redis-server.mjs'
import { describeMachine, toMarkdown } from './report.mjs'
import { writeResults } from './results.mjs'
import { collectSamples } from './sampling.mjs'
import { setUp } from './setup.mjs'
import { summarize } from './statistics.mjs'
import { fail } from './tools.mjs'

const QUICK_SAMPLING = { rounds: 1, warmups: 0, samples: 1, isQuick: true }

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', multiple: true, default: [''] },
    quick: { type: 'boolean', default: false },
    write: { type: 'boolean' },
    json: { type: 'boolean' },
    'cpu-prof': { type: 'string' },
  },
})
if (flags.write && flags.quick) fail('--write cannot be combined with --quick')
const available = benchmarkFiles()
for (const text of flags.only) {
  if (!available.some((file) => file.includes(text))) {
    fail(`No benchmark matches "${text}". Available: ${available.join(', ')}`)
  }
}
const files = available.filter((file) => flags.only.some((text) => file.includes(text)))

const [load] = loadavg()
if (load > availableParallelism() / 4)
  console.error(`Load average is ${load.toFixed(1)}: expect noisy results.`)
setUp()
// A missing figure fails the run before it has measured anything.
const kept = flags.write ? await recordedRows(available.filter((file) => !files.includes(file))) : []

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
if (failed.size > 0) process.exitCode = 1
else if (flags.write) {
  const all = [...kept, ...rows.map((row) => ({ ...row, machine: run.machine }))]
  writeResults(available.flatMap((file) => all.filter((row) => row.file === file)))
}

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
