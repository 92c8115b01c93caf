/* The process that runs the tests. It exits if a change makes them hang. */

import { join, relative } from 'node:path'
import { createVitest } from 'vitest/node'
import { ROOT, withProbes } from './mutations.mjs'

const EXCLUDED = [
  // Too slow for this: they measure memory.
  '**/*{garbage,memory}{,.heavy}{,.clock}.test.ts',
  // They need a server.
  '**/*{redis,postgres,fetch/processes}{,.clock}.test.ts',
  '**/node_modules/**',
]

/** Tests that take longer than this, given their usual duration, hang. */
const limitMs = (usualMs) => 4 * usualMs + 3000
/** For loading a test file. */
const LOAD_MS = 5000

let change = { files: [], apply: (code) => code }
/** The result of a run also has the files of earlier runs. */
const finished = []
/** Restarts whenever a test ends. */
let watchdog

class GivenOrder {
  sort = (specifications) => specifications
  shard = (specifications) => specifications
}

const vitest = await createVitest(
  'test',
  {
    watch: false,
    // The projects of the usual configuration would not have the plugin below.
    config: false,
    root: ROOT,
    include: ['test/**/*.test.ts'],
    exclude: EXCLUDED,
    setupFiles: ['test/mutants/setup.mjs'],
    // One worker: a new one for each file takes longer than most tests.
    pool: 'threads',
    isolate: false,
    maxWorkers: 1,
    bail: 1,
    reporters: [
      { onTestModuleEnd: (module) => finished.push(module), onTestCaseResult: () => watchdog?.refresh() },
    ],
    sequence: { sequencer: GivenOrder },
  },
  {
    plugins: [
      {
        name: 'mutate',
        enforce: 'pre',
        transform(code, id) {
          if (/\.(lua|sql)$/.test(id)) return `export default ${JSON.stringify(code)}`
          const file = relative(ROOT, id)
          return change.files.includes(file) ? change.apply(code, file) : undefined
        },
      },
    ],
  },
)

/** Resolves with the name of what failed, or undefined. */
async function runWith(nextChange, specifications, testTimeout) {
  vitest.provide('testTimeout', testTimeout)
  for (const file of [...change.files, ...nextChange.files]) vitest.invalidateFile(join(ROOT, file))
  change = nextChange
  finished.length = 0
  vitest.state.clearErrors()
  const { unhandledErrors } = await vitest.runTestSpecifications(specifications)
  const failed = finished.find((module) => !module.ok())
  if (!failed) return unhandledErrors.length > 0 ? 'an unhandled error' : undefined
  const [test] = failed.children.allTests('failed')
  return `${relative(ROOT, failed.moduleId)}: ${test?.fullName ?? 'does not load'}`
}

/** Runs the tests that match `filters` without a change, and returns each with the probes that it reaches. */
async function survey({ filters, mutants, quick }) {
  const apply = (code, file) =>
    withProbes(
      code,
      mutants.filter((mutant) => mutant.file === file),
    )
  const files = mutants.map(({ file }) => file)
  const matching = await vitest.globTestSpecifications(filters)
  const specifications = matching.filter(({ moduleId }) => !quick || !moduleId.includes('.heavy.'))
  const failure = await runWith({ files, apply }, specifications, 60_000)
  if (failure) throw new Error(`fails without a change: ${failure}`)
  return finished.flatMap((module) =>
    [...module.children.allTests('passed')].map((test) => ({
      path: module.moduleId,
      id: test.id,
      durationMs: test.diagnostic().duration,
      probes: test.meta().probes ?? [],
    })),
  )
}

async function tryMutant({ mutant: { file, start, end, text }, tests }) {
  const project = vitest.getRootProject()
  const specifications = [...new Set(tests.map(({ path }) => path))].map((path) =>
    project.createSpecification(path, {
      testIds: tests.filter((test) => test.path === path).map(({ id }) => id),
    }),
  )
  const testTimeout = limitMs(Math.max(...tests.map(({ durationMs }) => durationMs)))
  // Vitest cannot time out an endless loop, and some tests set a longer timeout of their own.
  watchdog = setTimeout(() => process.kill(process.pid, 'SIGKILL'), testTimeout + LOAD_MS)
  const apply = (code) => code.slice(0, start) + text + code.slice(end)
  return runWith({ files: [file], apply }, specifications, testTimeout).finally(() => {
    clearTimeout(watchdog)
    watchdog = undefined
  })
}

process.on('message', (request) =>
  (request.mutant ? tryMutant(request) : survey(request)).then(
    (result) => process.send({ result }),
    (error) => process.send({ error: error.stack }),
  ),
)
process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'))
process.send({})
