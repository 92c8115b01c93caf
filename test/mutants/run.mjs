/*
 * Changes the source in small ways, one at a time, and runs the tests that reach the change. A change that no test detects is
 * printed: either nothing depends on that code, or a test is missing.
 *
 *     npm run test:mutants -- [--in server/web] [--count 300] [--seed 1] [--since <commit>] [--quick] [--seconds 5] [--only <file>]
 *
 *     --in       a folder or file of `src`, and can be repeated. Default: all of it
 *     --count    the size of the sample. `Infinity` tries every change
 *     --since    changes only lines that differ from that commit
 *     --quick    leaves out the heavy tests
 *     --seconds  limits the tests for each change. A change that is printed with a `?` has further tests
 *     --only     repeats the changes that an earlier report lists
 *     --tests    runs the test files whose path contains this, and can be repeated. Default: see `TESTS`
 *
 * The same seed takes the same sample of the same source. No file is modified.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { linesChangedSince } from './changed-lines.mjs'
import { describe, mutantsOf, ROOT } from './mutations.mjs'
import { sweep } from './sweep.mjs'

const BUS_TESTS = [
  'test/core/',
  'test/bus-internals/',
  'test/extensions/',
  'test/conformance/event-bus',
  'test/conformance/memory-log',
]
const HTTP_TESTS = ['test/server/', 'test/client/', 'test/util/']
const SHARED_TESTS = [
  'test/util/',
  'test/manual/',
  'printing.heavy',
  'leftovers.heavy',
  'test/compatibility/copies',
  'test/compatibility/http',
]

/** For each folder of `src`, the tests beside those of its own folder in `test`. */
const TESTS = {
  'backends/log': [...BUS_TESTS, 'test/conformance/bursts-memory', 'test/conformance/age'],
  'backends/postgres': ['postgres'],
  'backends/redis': ['redis'],
  'backends/sqlite': ['sqlite', 'test/extensions/registry/'],
  'bus-internals': [...BUS_TESTS, 'test/backends/log/', 'test/backends/sqlite/', 'test/server/web/'],
  client: ['test/extensions/state/', 'test/integrations/fetch/'],
  core: [
    ...BUS_TESTS,
    'test/wire/',
    'test/backends/log/',
    'test/backends/sqlite/',
    'test/server/web/',
    'test/server/session/closing-bus',
    'test/server/stream/small-queues',
  ],
  extensions: [...BUS_TESTS, 'test/server/web/snapshot'],
  'integrations/acp': SHARED_TESTS,
  'integrations/fetch': [
    ...SHARED_TESTS,
    'test/client/',
    'test/server/cache',
    'test/server/node/handler-fid',
  ],
  'integrations/mcp': SHARED_TESTS,
  protocol: [...HTTP_TESTS, 'test/core/', 'test/wire/'],
  server: [...HTTP_TESTS, ...SHARED_TESTS, 'test/extensions/state/', 'test/integrations/fetch/'],
  testing: ['test/util/'],
  util: [...BUS_TESTS, ...HTTP_TESTS, 'test/wire/'],
  wire: ['test/server/web/'],
}

function testsFor(file) {
  const folder = Object.keys(TESTS).find((name) => file.startsWith(`src/${name}/`)) ?? ''
  return [`test/${folder}/`, ...(TESTS[folder] ?? [])]
}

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

/** Without its line number, so that a report outlasts edits elsewhere in the file. */
const keyOf = (line) => line.replace(/^\? |:\d+(?= )/g, '')

function mutantsIn({ in: paths, since, only }) {
  const changed = since && linesChangedSince(since)
  const wanted = only && new Set(readFileSync(only, 'utf8').split('\n').map(keyOf))
  return readdirSync(join(ROOT, 'src'), { recursive: true })
    .filter((name) => name.endsWith('.ts') && paths.some((path) => name.startsWith(path)))
    .sort()
    .flatMap((name) => mutantsOf(`src/${name}`))
    .filter(({ file, line }) => !changed || changed.has(`${file}:${line}`))
    .filter((mutant) => !wanted || wanted.has(keyOf(describe(mutant))))
}

const { values: flags } = parseArgs({
  options: {
    in: { type: 'string', multiple: true, default: [''] },
    count: { type: 'string', default: '300' },
    seed: { type: 'string', default: '1' },
    since: { type: 'string' },
    quick: { type: 'boolean' },
    seconds: { type: 'string', default: 'Infinity' },
    only: { type: 'string' },
    tests: { type: 'string', multiple: true },
  },
})
const all = mutantsIn(flags)
if (all.length === 0) throw new Error('no line of src matches these flags')
const chosen = new Set(flags.only ? all : sample(all, Number(flags.count), Number(flags.seed)))
const mutants = all.filter((mutant) => chosen.has(mutant)).map((mutant, id) => ({ ...mutant, id }))
const { detected, unfinished } = await sweep(mutants, {
  filters: flags.tests ?? [...new Set(mutants.flatMap(({ file }) => testsFor(file)))],
  isQuick: flags.quick,
  seconds: Number(flags.seconds),
  log: (text) => console.error(`${Math.round(process.uptime())} s: ${text}`),
})
for (const mutant of mutants) {
  if (!detected.has(mutant.id)) console.log(`${unfinished.has(mutant.id) ? '? ' : ''}${describe(mutant)}`)
  else if (process.env.MUTANT_LOG)
    console.error(`${describe(mutant)}\n  detected by ${detected.get(mutant.id)}`)
}
const share = ((100 * detected.size) / mutants.length).toFixed(1)
console.log(`${detected.size} of ${mutants.length} detected (${share}%), of ${all.length} possible changes`)
// Vitest sets it for a test that has failed.
process.exitCode = 0
