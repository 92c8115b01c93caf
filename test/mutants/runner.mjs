/* A Vitest runner that repeats each test in its process, once for each change. Loading a test file takes longer than hundreds of tests. */

import { TestRunner } from 'vitest'
import { Notes } from './notes.mjs'
import { switches } from './switches.mjs'

// Taken before a test fakes the clock.
const { setTimeout, clearTimeout, setImmediate, Date: RealDate } = globalThis
const now = performance.now.bind(performance)

/** A test that takes longer than this, given its usual duration, hangs. */
const limitFor = (usualMs) => 3 * usualMs + 250
const UNCHANGED_LIMIT_MS = 60_000
/** Only quick tests are checked for whether they can be repeated. */
const QUICK_MS = 200

const notes = new Notes(process.env.MUTANT_NOTES)

/** Each `yield` runs the test once, with a change or without, and returns `{ hasFailed, ms }`. */
function* survey(test) {
  switches.reached.clear()
  const first = yield {}
  const reached = [...switches.reached]
  // A test of something that happens once per process would seem to detect every change.
  const { hasFailed, ms } = first.hasFailed || first.ms > QUICK_MS ? first : yield {}
  notes.add('tests', { id: test.id, path: test.file.filepath, ms, reached, isUsable: !hasFailed })
}

/** Whether a change has run in this process, and whether one has left it broken. */
let isUsed = false
let isBroken = false

function* tryChanges(test, { ms, mutants }) {
  const pending = () => mutants.find((id) => !notes.detected.has(id))
  if (pending() !== undefined && (yield {}).hasFailed) {
    if (isUsed) isBroken = true
    else mutants.length = 0
  }
  for (let mutant = pending(); mutant !== undefined && !isBroken; mutant = pending()) {
    const run = { mutant, limitMs: limitFor(ms) }
    const isFirst = !isUsed
    isUsed = true
    if ((yield run).hasFailed) {
      // The failure counts if only the change causes it. In a broken process, an earlier change may have: a new process will tell.
      isBroken = (yield { limitMs: 4 * run.limitMs }).hasFailed
      if (isBroken && !isFirst) break
      if (isBroken || (yield run).hasFailed)
        notes.add('detected', { mutant, by: `${test.file.name}: ${test.name}` })
    }
    mutants.splice(0, mutants.indexOf(mutant) + 1)
    notes.add('tried', { test: test.id, mutant })
  }
  if (!isBroken) notes.add('tried', { test: test.id })
}

export default class MutantRunner extends TestRunner {
  #plan
  #runs
  #run
  #startedAt
  #hasUnhandled = false

  onBeforeRunFiles([file]) {
    this.#plan = notes.planOf(file.filepath)
    if (this.#plan) switches.reached = undefined
    for (const event of ['uncaughtException', 'unhandledRejection'])
      process.on(event, () => (this.#hasUnhandled = true))
  }

  async onBeforeRunTask(test) {
    await super.onBeforeRunTask(test)
    if (test.mode !== 'run') return
    if (!isBroken) {
      this.#runs = this.#plan ? tryChanges(test, this.#plan[test.id]) : survey(test)
      this.#run = this.#runs.next().value
    }
    if (isBroken || !this.#run) test.mode = 'skip'
    else test.repeats = Number.MAX_SAFE_INTEGER
  }

  onBeforeTryTask(test) {
    super.onBeforeTryTask(test)
    const { mutant, limitMs = UNCHANGED_LIMIT_MS } = this.#run
    notes.setRunning({ test: test.id, mutant, deadline: RealDate.now() + 3 * limitMs + 3000 })
    this.config.hookTimeout = limitMs
    this.#hasUnhandled = false
    this.#startedAt = now()
    switches.select(mutant, limitMs)
  }

  /** Vitest fixes a test's timeout when it collects the test. */
  runTask(test) {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error('the test hangs')), this.config.hookTimeout)
      Promise.resolve(TestRunner.getTestFn(test)())
        .finally(() => clearTimeout(timer))
        .then(resolve, reject)
    })
  }

  async onAfterRetryTask({ result }) {
    const ms = now() - this.#startedAt
    // An unhandled rejection is reported only now.
    await new Promise((resolve) => setImmediate(resolve))
    switches.select(undefined, Infinity)
    notes.setRunning(undefined)
    this.#run = this.#runs.next({ hasFailed: result.state !== 'pass' || this.#hasUnhandled, ms }).value
    // Skipping ends the repeats.
    Object.assign(result, { state: this.#run ? 'pass' : 'skip', pending: !this.#run, errors: undefined })
  }
}
