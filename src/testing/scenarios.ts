/* The arbitraries. Every step is valid in any position, so fast-check can shrink by dropping steps and lowering numbers. */

import {
  type Arbitrary,
  array,
  boolean,
  constant,
  constantFrom,
  integer,
  nat,
  oneof,
  option,
  record,
} from 'fast-check'
import { wrongType } from '../util/check.ts'
import { createError, outOfRange } from '../util/errors.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { FAULT_KINDS, type Fault } from './faulty-fetch.ts'

/** Limits the faults that `faultPlans` generates. */
export interface FaultPlanOptions {
  /** The kinds of fault to generate; at least one. Default: all four. A `stall` lasts until the client times out. */
  kinds?: readonly Fault['kind'][] | undefined
  /** The largest number of faults in a plan, up to 1000. Default: 4. */
  maxFaults?: number | undefined
  /** The largest `afterBytes` of a fault. Default: 600. */
  maxBytes?: number | undefined
}

const FAULT_PLAN_RULES = {
  kinds: { type: 'object', default: FAULT_KINDS },
  maxFaults: { type: 'number', default: 4, min: 0, max: 1000 },
  maxBytes: { type: 'number', default: 600, min: 0, max: 2 ** 31 - 1 },
} as const satisfies OptionRules<FaultPlanOptions>

/** Plain objects print and compare better than fast-check's objects without a prototype. */
const PLAIN = { noNullPrototype: true } as const

/**
 * Returns a fast-check arbitrary of fault lists, for `faultyFetch` and `checkConsumer`. Statuses are 502, 503 and 504.
 *
 * Throws a `TypeError` or `RangeError` (`code: 'invalid_argument'`) for an invalid option.
 */
export function faultPlans(options: FaultPlanOptions = {}): Arbitrary<Fault[]> {
  const { kinds, maxFaults, maxBytes } = readOptions(options, FAULT_PLAN_RULES)
  if (!Array.isArray(kinds) || kinds.length === 0 || !kinds.every((kind) => FAULT_KINDS.includes(kind))) {
    throw outOfRange(`kinds must list one or more of ${FAULT_KINDS.join(', ')}`)
  }
  const afterBytes = nat(maxBytes)
  const faults = kinds.map(
    (kind: Fault['kind']): Arbitrary<Fault> =>
      kind === 'status'
        ? record({ kind: constant(kind), status: constantFrom(502, 503, 504) }, PLAIN)
        : record({ kind: constant(kind), afterBytes }, PLAIN),
  )
  return array(oneof(...faults), { maxLength: maxFaults, size: 'max' })
}

/** Where a subscriber starts: after its last event, or as a new client does, or with a cursor that the bus cannot resume. */
export type StartPoint = 'cursor' | 'live' | 'earliest' | 'other_epoch' | 'ahead'

/**
 * One action in a `BusScenario`. A step that does not apply, such as `read` while disconnected, does nothing. `connect`
 * ends an open connection first.
 */
export type BusStep =
  | { readonly kind: 'publish' | 'read'; readonly count: number }
  | { readonly kind: 'disconnect' }
  /** `racing`: events are published while the connection is being set up. */
  | { readonly kind: 'connect'; readonly from: StartPoint; readonly racing: boolean }

/** The life of one bus and one subscriber, which starts disconnected, with the cursor 0. */
export interface BusScenario {
  readonly steps: readonly BusStep[]
  readonly ringSize: number
  readonly maxQueued: number
  /** `end()`, `close()` or `close({ drain: false })`, after the last step. */
  readonly ending: 'end' | 'close' | 'discard'
}

/** Not part of `BusStep`, since programs that run `busScenarios` themselves know only its kinds. IDs count back from the last one. */
export type HistoryStep =
  | { readonly kind: 'trim'; readonly kept: number }
  | {
      readonly kind: 'page'
      readonly before: number | null
      readonly after: number | null
      readonly limit: number
    }
  | { readonly kind: 'wait' }

/** A scenario of `checkBus`. */
export interface ModelScenario extends Omit<BusScenario, 'steps'> {
  readonly steps: readonly (BusStep | HistoryStep)[]
}

/** Returns a fast-check arbitrary of scenarios with up to 20 steps, and a ring and a queue small enough to overflow. */
export function busScenarios(): Arbitrary<BusScenario> {
  return scenariosWith<never>([])
}

export function modelScenarios(): Arbitrary<ModelScenario> {
  const bound = option(nat(20), { freq: 2 })
  const limit = integer({ min: 1, max: 8 })
  const step: Arbitrary<HistoryStep> = oneof(
    record({ kind: constant('trim' as const), kept: nat(8) }, PLAIN),
    record({ kind: constant('page' as const), before: bound, after: bound, limit }, PLAIN),
    record({ kind: constant('wait' as const) }, PLAIN),
  )
  return scenariosWith([{ weight: 2, arbitrary: step }])
}

function scenariosWith<Step>(
  moreSteps: readonly { weight: number; arbitrary: Arbitrary<Step> }[],
): Arbitrary<Omit<BusScenario, 'steps'> & { steps: (BusStep | Step)[] }> {
  const count = integer({ min: 1, max: 16 })
  if (!count.canShrinkWithoutContext) throw createError('api_missing', 'fast-check 3 or later is required')
  const from = constantFrom<StartPoint>(
    'cursor',
    'cursor',
    'cursor',
    'live',
    'live',
    'earliest',
    'other_epoch',
    'ahead',
  )
  const step = oneof(
    { weight: 5, arbitrary: record({ kind: constantFrom('publish', 'read'), count }, PLAIN) },
    { weight: 2, arbitrary: record({ kind: constant('connect'), from, racing: boolean() }, PLAIN) },
    { weight: 1, arbitrary: record({ kind: constant('disconnect') }, PLAIN) },
    ...moreSteps,
  )
  return record(
    {
      steps: array(step, { maxLength: 20, size: 'max' }),
      ringSize: integer({ min: 1, max: 32 }),
      maxQueued: count,
      ending: constantFrom('end', 'close', 'discard'),
    },
    PLAIN,
  )
}

const connect = (from: StartPoint, racing = false): BusStep => ({ kind: 'connect', from, racing })
const publish = (count: number): BusStep => ({ kind: 'publish', count })
const read = (count: number): BusStep => ({ kind: 'read', count })

/** Both sides of the warning and its reset, to half a percent. A queue of 16 cannot tell 37.5% from 40%. */
export function thresholdScenarios(): BusScenario[] {
  return [74, 75].map((count) => ({
    steps: [connect('live'), publish(150), read(count), publish(count)],
    ringSize: 8,
    maxQueued: 200,
    ending: 'end',
  }))
}

/** Boundaries that a hundred random scenarios could miss: the edge of the ring, the warning and its reset, races, and an interrupted replay. */
export function boundaryScenarios(): BusScenario[] {
  const plans = [
    ...[8, 9].map((count) => [publish(count), connect('cursor')]),
    ...[5, 6].map((count) => [connect('live'), publish(12), read(count), publish(12)]),
    [connect('live', true)],
    [connect('cursor', true)],
    ...[1, 2].map((count) => [publish(3), connect('cursor'), read(count), connect('cursor')]),
  ]
  return plans.map((steps) => ({ steps, ringSize: 8, maxQueued: 16, ending: 'end' }))
}

/** A trim of some events and of all, and events that expire while younger ones stay. */
export function historyScenarios(): ModelScenario[] {
  const page: HistoryStep = { kind: 'page', before: null, after: null, limit: 8 }
  const wait: HistoryStep = { kind: 'wait' }
  const trim = (kept: number): HistoryStep => ({ kind: 'trim', kept })
  const plans = [
    [publish(5), trim(2), page, connect('cursor'), publish(1), trim(0), read(1), publish(1), page],
    [publish(3), wait, publish(2), page, wait, page, connect('cursor'), wait, page, publish(1)],
  ]
  return plans.map((steps) => ({ steps, ringSize: 8, maxQueued: 16, ending: 'end' }))
}

/** The text has a line break and multi-byte characters, which careless encoders damage. */
export function sampleEvent(n: number, text = 'é\n🙂'): { type: string; data: unknown } {
  return { type: 'message', data: { n, text } }
}

export function checkArbitrary<T>(name: string, value: Arbitrary<T>): Arbitrary<T> {
  if (typeof value?.generate !== 'function') throw wrongType(name, 'a fast-check arbitrary', value)
  return value
}
