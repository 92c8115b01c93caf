/*
 * Changes the source in small ways, one at a time, and runs the tests that reach the change. A change that no test detects is
 * printed: either nothing depends on that code, or a test is missing.
 *
 *     npm run test:mutants -- [--count 300] [--seed 1] [--in core] [--since <commit>] [--quick] [--only <file>]
 *
 *     --since   changes only lines that differ from that commit
 *     --quick   runs only tests of `npm test`
 *     --only    repeats the changes that an earlier report lists
 *
 * The same seed takes the same sample of the same source. No file is modified.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { linesChangedSince } from './changed-lines.mjs'
import { describe, mutantsOf, probeName, ROOT } from './mutations.mjs'

const BUS_TESTS = [
  'test/core/',
  'test/bus-internals/',
  'test/extensions/registry/',
  'test/conformance/event-bus',
  'test/conformance/memory-log',
]

/** The tests for each folder of `src`. None needs a server. */
const TESTS = {
  core: [
    ...BUS_TESTS,
    'test/wire/sse/',
    'test/backends/log/',
    'test/server/web/',
    'test/backends/sqlite/unusable',
    'test/extensions/state/',
  ],
  'backends/log': [
    'test/backends/log/',
    'test/conformance/memory-log',
    'test/extensions/registry/',
    'test/extensions/state/',
  ],
  'backends/sqlite': ['test/backends/sqlite/', 'test/conformance/sqlite', 'test/extensions/registry/'],
  'bus-internals': [...BUS_TESTS, 'test/backends/log/', 'test/backends/sqlite/'],
  client: ['test/client/', 'test/extensions/state/store'],
  'extensions/registry': BUS_TESTS,
  'extensions/router': ['test/extensions/router/'],
  'extensions/snapshot': ['test/server/web/snapshot', 'test/extensions/state/'],
  'extensions/state': ['test/extensions/state/'],
  'integrations/acp': ['test/integrations/acp/'],
  'integrations/fetch': ['test/integrations/fetch/'],
  'integrations/mcp': ['test/integrations/mcp/'],
  'server/node': ['test/server/node/', 'test/server/stream/'],
  'server/session': ['test/server/session/'],
  'server/stream': ['test/server/stream/', 'test/server/web/', 'test/server/node/'],
  'server/web': [
    'test/server/web/',
    'test/server/stream/',
    'test/server/node/',
    'test/util/instance-options',
  ],
  testing: ['test/testing/', 'test/util/instance-options'],
  protocol: ['test/core/', 'test/wire/sse/', 'test/wire/last-event-id/', 'test/client/'],
  util: [...BUS_TESTS, 'test/util/', 'test/wire/sse/', 'test/server/web/'],
  'wire/sse': ['test/wire/sse/', 'test/server/web/frames', 'test/server/web/encoding'],
  'wire/last-event-id': ['test/wire/last-event-id/', 'test/server/web/cursors'],
}

/** Most changes fail a quick test, so the others run afterwards. */
const QUICK_MS = 100

/** A generator of random numbers that the seed determines (mulberry32). */
function randomFrom(seed) {
  let state = seed
  return () => {
    state = (state + 0x6d2b79f5) | 0
    let t = Math.imul(state ^ (state >>> 15), 1 | state)
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t
    return ((t ^ (t >>> 14)) >>> 0) / 2 ** 32
  }
}

function sample(values, count, seed) {
  const random = randomFrom(seed)
  const rest = [...values]
  return Array.from({ length: Math.min(count, rest.length) }, () =>
    rest.splice(Math.floor(random() * rest.length), 1).at(0),
  )
}

class Worker {
  #child

  /** Resolves with the result, or with `'a hang'` if the process exits. The next call then starts another. */
  async call(request) {
    if (!this.#child) {
      this.#child = fork(join(import.meta.dirname, 'worker.mjs'), {
        cwd: ROOT,
        stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      })
      await once(this.#child, 'message')
    }
    const child = this.#child
    return new Promise((resolve, reject) => {
      child.removeAllListeners('exit')
      child.once('exit', () => {
        this.#child = undefined
        resolve('a hang')
      })
      child.once('message', ({ result, error }) => (error ? reject(new Error(error)) : resolve(result)))
      child.send(request)
    })
  }

  stop() {
    this.#child?.kill('SIGKILL')
  }
}

/** Resolves with the name of a test that fails with this change, or undefined. */
async function detect(worker, mutant, allTests) {
  const probe = probeName(mutant)
  const tests = allTests
    .filter(({ probes }) => !probe || probes.includes(probe))
    .map(({ probes, ...test }) => test)
  const isQuick = ({ durationMs }) => durationMs < QUICK_MS
  for (const group of [tests.filter(isQuick), tests.filter((test) => !isQuick(test))]) {
    const failure = group.length > 0 && (await worker.call({ mutant, tests: group }))
    if (failure) return failure
  }
  return undefined
}

async function tryFolder(worker, folder, { count, seed, since, quick, only }) {
  const filters = TESTS[folder]
  if (!filters) throw new Error(`--in must be one of ${Object.keys(TESTS).join(', ')}`)
  const changed = since && linesChangedSince(since)
  const all = readdirSync(join(ROOT, 'src', folder), { recursive: true })
    .filter((name) => name.endsWith('.ts'))
    .flatMap((name) => mutantsOf(`src/${folder}/${name}`))
    .filter(({ file, line }) => !changed || changed.has(`${file}:${line}`))
  const wanted = only && new Set(readFileSync(only, 'utf8').split('\n'))
  const mutants = wanted
    ? all.filter((one) => wanted.has(describe(one)))
    : sample(all, Number(count), Number(seed))
  if (mutants.length === 0) return
  const tests = await worker.call({ filters, mutants, quick })
  // The files of a folder come in the order of `filters`, its own first.
  const rank = ({ path }) => filters.findIndex((filter) => path.includes(filter))
  tests.sort((a, b) => rank(a) - rank(b))
  let detected = 0
  for (const [index, mutant] of mutants.entries()) {
    const failure = await detect(worker, mutant, tests)
    if (failure) detected++
    else console.log(describe(mutant))
    if (process.stderr.isTTY || process.env.MUTANT_LOG) {
      console.error(
        `${index + 1}/${mutants.length} ${describe(mutant)} ${failure ? `detected by ${failure}` : 'SURVIVED'}`,
      )
    }
  }
  const share = ((100 * detected) / mutants.length).toFixed(1)
  console.log(
    `${folder}: ${detected} of ${mutants.length} detected (${share}%), sampled from ${all.length} changes`,
  )
}

const { values } = parseArgs({
  options: {
    count: { type: 'string', default: '300' },
    seed: { type: 'string', default: '1' },
    in: { type: 'string', multiple: true, default: ['core', 'backends/log', 'client'] },
    since: { type: 'string' },
    quick: { type: 'boolean' },
    only: { type: 'string' },
  },
})
const worker = new Worker()
try {
  for (const folder of values.in) await tryFolder(worker, folder, values)
} finally {
  worker.stop()
}
