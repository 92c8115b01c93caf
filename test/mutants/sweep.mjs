/* Finds out which tests reach each change, and runs those until one fails. */

import { mkdtempSync, rmSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { createVitest } from 'vitest/node'
import { ROOT, withSwitches } from './mutations.mjs'
import { Notes } from './notes.mjs'

/** They run the built package, or measure at a scale that is too slow for this. */
const EXCLUDED = [
  'test/{package,runtimes,demo,hosts,agents}/**',
  'test/conformance/crowds-*',
  '**/channel-memory.*',
  '**/large-log.heavy.*',
  '**/node_modules/**',
]

/** Most changes fail one of their first tests. So each gets these seconds of tests before the rest. */
const STAGES = [0.1, 1]

/** Returns, by ID, the test that has detected each change. `seconds` limits the usual duration of all tests for one change. */
export async function sweep(mutants, { filters, isQuick, seconds, log }) {
  const folder = mkdtempSync(join(tmpdir(), 'mutants-'))
  const notes = new Notes(folder)
  const vitest = await startVitest(mutants, folder)
  const killed = new Set()
  const watchdog = setInterval(() => {
    for (const run of notes.running()) {
      if (Date.now() < run.deadline || killed.has(run.pid)) continue
      // At once, or the change would hang every other file of this round.
      noteCrash(notes, run)
      kill(run.pid, killed)
    }
  }, 500)
  try {
    const files = await vitest.globTestSpecifications(filters)
    await vitest.runTestSpecifications(
      files.filter(({ moduleId }) => !isQuick || !moduleId.includes('.heavy.')),
    )
    notes.running({ take: true })
    const surveyed = [...notes.news('tests')]
    const tests = surveyed.filter(({ isUsable }) => isUsable)
    log(
      `${tests.length} tests. ${surveyed.length - tests.length} others fail without a change, or when repeated`,
    )
    const queues = queuesOf(mutants, tests)
    for (const limit of [...STAGES.filter((stage) => stage < seconds), seconds]) {
      await runStage(vitest, notes, takeStage(queues, notes.detected, limit * 1000), log)
      log(`${notes.detected.size} of ${mutants.length} detected within ${limit} s of tests`)
    }
    return {
      detected: notes.detected,
      unfinished: new Set(queues.flatMap(({ id, rest }) => (rest.length ? id : []))),
    }
  } finally {
    clearInterval(watchdog)
    await vitest.close()
    rmSync(folder, { recursive: true })
  }
}

function noteCrash(notes, { mutant }) {
  if (mutant !== undefined) notes.add('detected', { mutant, by: 'a hang or a crash' })
}

function kill(pid, killed) {
  killed.add(pid)
  try {
    process.kill(pid, 'SIGKILL')
  } catch {
    // It has crashed.
  }
}

/** For each change, the tests that reach it. Quick ones come first, and those that reach rarely used code of its file. */
function queuesOf(mutants, tests) {
  const queues = mutants.map(({ id, file }) => ({ id, file, rest: [], spentMs: 0 }))
  for (const test of tests) for (const id of test.reached) queues[id].rest.push(test)
  for (const test of tests) {
    test.relevance = {}
    for (const { file, rest } of test.reached.map((id) => queues[id])) {
      test.relevance[file] = (test.relevance[file] ?? 0) + 1 / rest.length / (test.ms + 10)
    }
  }
  for (const { file, rest } of queues) rest.sort((a, b) => b.relevance[file] - a.relevance[file])
  return queues
}

/** Returns, by test, the changes that it is to run with. */
function takeStage(queues, detected, limitMs) {
  const pending = new Map()
  for (const queue of queues.filter(({ id }) => !detected.has(id))) {
    // A first test runs however long it takes.
    while (queue.rest.length > 0 && queue.spentMs < limitMs) {
      const test = queue.rest.shift()
      queue.spentMs += test.ms
      if (!pending.has(test.id)) pending.set(test.id, { path: test.path, ms: test.ms, mutants: [] })
      pending.get(test.id).mutants.push(queue.id)
    }
  }
  return pending
}

/** A file is started again if a change has crashed its process, or left it broken. */
async function runStage(vitest, notes, pending, log) {
  const markTried = ({ test, mutant }) => {
    const mutants = pending.get(test)?.mutants ?? []
    mutants.splice(0, mutant === undefined ? Infinity : mutants.indexOf(mutant) + 1)
  }
  const countPending = () => [...pending.values()].reduce((sum, { mutants }) => sum + mutants.length, 0)
  for (let before = Infinity; ;) {
    const { detected } = notes
    const plans = new Map()
    for (const [id, test] of pending) {
      test.mutants = test.mutants.filter((mutant) => !detected.has(mutant))
      if (test.mutants.length > 0)
        plans.set(test.path, Object.assign(plans.get(test.path) ?? {}, { [id]: test }))
    }
    const left = countPending()
    if (left === 0) return
    if (left === before) return log(`these files make no progress: ${[...plans.keys()]}`)
    before = left
    const project = vitest.getRootProject()
    for (const [path, plan] of plans) notes.setPlan(path, plan)
    await vitest.runTestSpecifications(
      [...plans].map(([path, plan]) => project.createSpecification(path, { testIds: Object.keys(plan) })),
    )
    for (const tried of notes.news('tried')) markTried(tried)
    for (const run of notes.running({ take: true })) {
      noteCrash(notes, run)
      markTried(run)
    }
  }
}

function startVitest(mutants, folder) {
  function transform(code, id) {
    if (/\.(lua|sql)$/.test(id)) return `export default ${JSON.stringify(code)}`
    const own = mutants.filter(({ file }) => file === relative(ROOT, id))
    return own.length > 0 ? withSwitches(code, own) : undefined
  }
  const options = {
    watch: false,
    // The projects of the usual configuration would not have the plugin below.
    config: false,
    // Each run puts other switches into the same files.
    fsModuleCache: false,
    root: ROOT,
    include: ['test/**/*.test.ts'],
    exclude: EXCLUDED,
    runner: 'test/mutants/runner.mjs',
    setupFiles: ['test/mutants/setup.mjs'],
    env: { MUTANT_NOTES: folder, NODE_USE_ENV_PROXY: '0' },
    execArgv: ['--max-old-space-size=2048', '--no-warnings'],
    // A test that hangs waits without using its core.
    maxWorkers: 2 * availableParallelism(),
    testTimeout: 60_000,
    hookTimeout: 60_000,
    expect: { poll: { timeout: 30_000 } },
    silent: true,
    reporters: [{}],
  }
  return createVitest('test', options, { plugins: [{ name: 'mutate', enforce: 'pre', transform }] })
}
