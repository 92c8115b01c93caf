/* Runs a property with fast-check, fails scenarios that hang, and reports the shrunk scenario as steps. */

import {
  type Arbitrary,
  assert,
  asyncProperty,
  type GlobalParameters,
  type Parameters,
  PreconditionFailure,
  readConfigureGlobal,
} from 'fast-check'
import { afterTurn } from '../util/after-turn.ts'
import { createError, invalidArgument } from '../util/errors.ts'
import { plainOptions } from '../util/instance-options.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { show } from './values.ts'
import { Violation } from './violation.ts'

/** fast-check's parameters, such as `numRuns` (100 unless set) and `seed`. A failure prints the `seed` and `path` that repeat it. */
export interface CheckParameters extends Omit<Parameters, 'examples' | 'reporter' | 'asyncReporter'> {
  /**
   * Milliseconds without progress after which a scenario fails with `code: 'hung'`. Unlike in fast-check, it does not
   * limit the total duration. Default: 1500, or the global `timeout` of fast-check 3 or 4. `Infinity` disables it.
   */
  timeout?: number
}

// Taken at import, so that a subject that hangs still fails when a test has faked the clock.
const { setTimeout: setRealTimeout, clearTimeout: clearRealTimeout, Date: RealDate } = globalThis
export const { now: realNow } = RealDate

/** The others belong to fast-check, and differ between its versions. */
export const PARAMETER_RULES = {
  numRuns: { type: 'number' },
  seed: { type: 'number', min: -Infinity },
  timeout: { type: 'number' },
} as const satisfies OptionRules<Pick<CheckParameters, 'numRuns' | 'seed' | 'timeout'>>

/** That of fast-check. */
const DEFAULT_NUM_RUNS = 100
const MIN_SHRINK_TIMEOUT_MS = 50
/** A longer timer would fire at once. */
const MAX_TIMER_MS = 2 ** 31 - 1
const MAX_PATIENCE_MS = 5000
export const POLL_MS = 2
const MAX_REPORTED_STEPS = 40
/** The timeout is counted in slices, so that a blocked event loop, as at a breakpoint, uses only one. */
const TIMEOUT_SLICES = 10

/** One execution of a scenario. */
export class Trial {
  readonly steps: string[] = []
  isOver = false
  /** The longest time without progress. */
  slowestMs = 0
  /** Fails the scenario from outside its own control flow. */
  fail: (error: unknown) => void = () => {}
  /** Adds the cause to the error that is reported, if the check knows it. */
  explain: (error: unknown) => unknown = (error) => error
  readonly #timeoutMs: number
  readonly #cleanups: (() => unknown)[] = []
  #timer: ReturnType<typeof setTimeout> | undefined
  #lastStepAt = RealDate.now()

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs
  }

  /** Records the step that is about to be taken. */
  step(text: string): void {
    if (this.isOver) throw createError('closed', 'the scenario is over')
    this.steps.push(text)
    this.noteProgress()
  }

  /** For something that may never come, and whose absence is not a hang. Returns a function that tells the time left. */
  startWaiting(): () => number {
    this.noteProgress()
    const deadline = RealDate.now() + Math.min(this.#timeoutMs / 2, MAX_PATIENCE_MS)
    return () => (this.isOver ? 0 : deadline - RealDate.now())
  }

  /** Calls back when the scenario is over, however it ends. */
  defer(cleanup: () => unknown): void {
    if (this.isOver) void this.#cleanUp(cleanup)
    else this.#cleanups.push(cleanup)
  }

  async run(scenario: () => Promise<void>): Promise<void> {
    try {
      await new Promise<void>((resolve, reject) => {
        this.fail = reject
        this.noteProgress()
        scenario().then(resolve, reject)
      })
      this.noteProgress()
    } finally {
      this.isOver = true
      clearRealTimeout(this.#timer)
      for (const cleanup of this.#cleanups) await this.#cleanUp(cleanup)
    }
  }

  async #cleanUp(cleanup: () => unknown): Promise<void> {
    // Its failure would hide the one that the report is about.
    await waitAtMost(MIN_SHRINK_TIMEOUT_MS, Promise.resolve().then(cleanup)).catch(() => {})
  }

  /** Restarts the timeout, so that a step with many events does not fail a slow subject. */
  noteProgress(): void {
    if (this.isOver) return
    this.slowestMs = Math.max(this.slowestMs, RealDate.now() - this.#lastStepAt)
    this.#lastStepAt = RealDate.now()
    clearRealTimeout(this.#timer)
    this.#failAfter(TIMEOUT_SLICES)
  }

  #failAfter(slices: number): void {
    if (slices > 0) {
      this.#timer = setRealTimeout(() => this.#failAfter(slices - 1), this.#timeoutMs / TIMEOUT_SLICES)
      return
    }
    const advice = 'If the subject is just slow, raise `timeout`. If it needs timers, use real ones'
    this.fail(new Violation('hung', `the last step did not finish. ${advice}`))
  }
}

/** Resolves with whether the promise has resolved within `ms` real milliseconds. */
export function waitAtMost(ms: number, promise: Promise<unknown>): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const timer = setRealTimeout(() => resolve(false), ms)
    promise.finally(() => clearRealTimeout(timer)).then(() => resolve(true), reject)
  })
}

export function pause(ms = POLL_MS): Promise<boolean> {
  return waitAtMost(ms, new Promise(() => {}))
}

export function nextTurn(): Promise<false> {
  return new Promise((resolve) => afterTurn(() => resolve(false)))
}

export interface Property<Scenario> {
  readonly name: string
  readonly scenarios: Arbitrary<Scenario>
  readonly examples?: () => readonly Scenario[]
  /** For the report of a fixed scenario: its rule, and the `path` that selects it, which starts with its parameter's name. */
  readonly fixed?: { readonly rule: string; readonly path: string }
  run(scenario: Scenario, trial: Trial): Promise<void>
}

/** With those that fast-check 5 has replaced by plugins. */
export function globalParameters(): GlobalParameters & {
  timeout?: number
  asyncBeforeEach?: unknown
  asyncAfterEach?: unknown
} {
  return readConfigureGlobal()
}

export function seedOf(parameters: CheckParameters): number {
  return (
    readOptions(parameters, PARAMETER_RULES).seed ??
    globalParameters().seed ??
    Math.floor(Math.random() * 2 ** 31)
  )
}

export async function assertProperty<Scenario>(
  { name, scenarios, examples = () => [], fixed, run }: Property<Scenario>,
  parameters: CheckParameters,
): Promise<void> {
  if (typeof parameters !== 'object' || parameters === null)
    throw invalidArgument('parameters must be an object')
  const { timeout } = readOptions(parameters, PARAMETER_RULES)
  const timeoutMs = Math.min(timeout ?? globalParameters().timeout ?? 1500, MAX_TIMER_MS)
  const seed = seedOf(parameters)
  let numRuns = 0
  let failure: { steps: string[]; error: unknown; hasHung?: boolean; scenario?: Scenario } | undefined
  let slowestMs = 0
  // Each hang while shrinking costs a timeout. Together they may take one more, so that the test runner's limit is not reached.
  let hangBudgetMs = timeoutMs

  const property = asyncProperty(scenarios, async (scenario) => {
    if (hangBudgetMs <= 0) return
    // Runs that need only microtasks would starve the timers of concurrent checks, which would then fail as hung.
    await nextTurn()
    if (!failure) numRuns++
    const startedAt = RealDate.now()
    const limitMs = failure?.hasHung ? Math.min(timeoutMs, MIN_SHRINK_TIMEOUT_MS + 2 * slowestMs) : timeoutMs
    const trial = new Trial(limitMs)
    try {
      await trial.run(() => run(scenario, trial))
    } catch (error) {
      if (PreconditionFailure.isFailure(error)) throw error
      if (failure && isHang(error)) hangBudgetMs -= RealDate.now() - startedAt
      failure = { steps: trial.steps, error: trial.explain(error), hasHung: isHang(error), scenario }
      throw error
    } finally {
      slowestMs = Math.max(slowestMs, trial.slowestMs)
    }
  })
  const settings = {
    ...plainOptions(parameters, PARAMETER_RULES),
    seed,
    timeout: undefined,
    examples: examples().map((example) => [example]),
  }
  let path: string | undefined
  // Not `check`, which fast-check 5 lacks. So only the message has the path.
  await assert(property, settings as unknown as Parameters<[Scenario]>).catch((error) => {
    path = fixed?.path ?? /\bpath: "([\d:]+)"/.exec(error?.message)?.[1]
    if (failure) return
    const hint = 'If it skipped too many scenarios, check for `fc.pre` or empty `events`'
    throw createError('invalid_argument', `${name}: fast-check stopped. ${hint}.\n${error?.message}`, {
      cause: error,
    })
  })
  if (!failure) return
  const { steps, error, scenario } = failure
  const code = error instanceof Violation ? error.code : 'subject_threw'
  const isLate = numRuns > Math.min(DEFAULT_NUM_RUNS, globalParameters().numRuns ?? Infinity)
  const repeat = isLate ? `{ seed: ${seed}, numRuns: ${numRuns} }` : `{ seed: ${seed} }`
  const report = [
    `${name} failed ${fixed ? `a ${fixed.path.split(':')[0]} check` : `on run ${numRuns}`}. Repeat it with ${repeat}`,
    ...(path ? [`Run only this scenario with { seed: ${seed}, path: '${path}', endOnFailure: true }`] : []),
    ...(fixed ? [fixed.rule] : []),
    ...steps.slice(0, MAX_REPORTED_STEPS).map((step, index) => `  ${index + 1}. ${step}`),
    `${code}: ${(error as Error | undefined)?.message ?? show(error)}`,
  ]
  const cause = error instanceof Violation ? undefined : error
  throw createError(code, report.join('\n'), { cause, seed, path, steps, scenario })
}

/** Runs a fixed scenario, which has nothing to repeat or shrink. */
export function assertOnce<Scenario>(
  property: Property<Scenario>,
  parameters: CheckParameters,
): Promise<void> {
  return assertProperty(property, {
    ...plainOptions(parameters, PARAMETER_RULES),
    numRuns: 1,
    path: '',
    endOnFailure: true,
  })
}

export function isHang(error: unknown): error is Violation {
  return error instanceof Violation && error.code === 'hung'
}
