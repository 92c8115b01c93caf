/* The scenarios of `checkConsumer`, and the fixed restarts that `strict` adds to the generated ones. */

import { type Arbitrary, configureGlobal, sample } from 'fast-check'
import type { PublishInput } from '../core/api/event.ts'
import { plainOptions } from '../util/instance-options.ts'
import type { Fault } from './faulty-fetch.ts'
import {
  assertOnce,
  assertProperty,
  type CheckParameters,
  globalParameters,
  PARAMETER_RULES,
  type Property,
  seedOf,
} from './property.ts'

export type EventList = readonly PublishInput[]

export interface ConsumerScenario {
  readonly faults: readonly Fault[]
  readonly events: EventList
  /** How many of the events are published after the first connection has opened. */
  readonly liveCount: number
  readonly chunkBytes: number
  /** Only with `overflow`. */
  readonly ringSize?: number | undefined
  /** Only with `strict`. The server restarts after the first request. `percent` is the share of a list that the old bus gets. */
  readonly restart?: { readonly percent: number; readonly otherEvents: EventList } | null
}

/** The fixed restarts use the longest of this many generated lists. */
const SAMPLES = 30
/** A `path` counts these too, so another one would change the meaning of every saved path. */
const PERCENTS = [50, 30, 80]
export const MAX_LIVE_EVENTS = 5

const LIVE_RESTART = {
  rule: 'After a restart, live events have IDs that the old bus has used too. None may be dropped as a duplicate.',
  path: 'strict:restart-live',
}

export async function assertWithRestarts(
  property: Property<ConsumerScenario>,
  given: CheckParameters,
): Promise<void> {
  const parameters = { ...plainOptions(given, PARAMETER_RULES), seed: seedOf(given) }
  const { path, endOnFailure, numRuns = Infinity } = { ...globalParameters(), ...parameters }
  const fixed = await fixedRestarts(property.scenarios, parameters.seed)
  const withFixed = { ...property, examples: () => fixed }
  if (path !== LIVE_RESTART.path) {
    await assertProperty(withFixed, parameters).catch(async (error) => {
      const isFixed = Number.parseInt(error.path, 10) < fixed.length
      // Any bug fails a fixed restart, which may not shrink. A generated scenario shrinks to one without a restart if it can.
      if (isFixed && error.code !== 'hung' && !path && !endOnFailure) {
        const run: typeof property.run = async (scenario, trial) => {
          if (!fixed.includes(scenario)) await property.run(scenario, trial)
        }
        await assertProperty({ ...withFixed, run }, parameters)
      }
      throw error
    })
    if (path || numRuns < fixed.length) return
  }
  // With new lists, since `expected` may have changed those that it has seen.
  const live = liveRestart(await fixedRestarts(property.scenarios, parameters.seed))
  await assertOnce({ ...property, fixed: LIVE_RESTART, examples: () => [live] }, parameters)
}

/** The old bus gets the longest list except for its last event, so it has already used the IDs that arrive live on the new one. */
function liveRestart([longest, next]: readonly ConsumerScenario[]): ConsumerScenario {
  const restart = { percent: 99.999, otherEvents: (longest as ConsumerScenario).events }
  return { ...(next as ConsumerScenario), ringSize: undefined, liveCount: MAX_LIVE_EVENTS, restart }
}

/**
 * Restarts that random scenarios rarely have. A cursor without its epoch loses events only if the new bus has reached its ID, and a
 * consumer that compares IDs fails only if it has not.
 */
async function fixedRestarts(
  scenarios: Arbitrary<ConsumerScenario>,
  seed: number,
): Promise<ConsumerScenario[]> {
  const lengthOf = ({ events }: ConsumerScenario) => events?.length
  // Asynchronous in fast-check 5.
  const samples = await withoutAsyncHooks(() => sample(scenarios, { seed, numRuns: SAMPLES }))
  const longest = samples.sort((a, b) => lengthOf(b) - lengthOf(a))
  return PERCENTS.map((percent, index) => ({
    ...(longest[index] as ConsumerScenario),
    faults: [],
    liveCount: 0,
    // The recovery from an overflow would hide the loss.
    ...(index === 0 && { ringSize: undefined }),
    restart: { percent, otherEvents: (longest[index + 1] as ConsumerScenario).events },
  }))
}

/** Before fast-check 5, `sample` calls no hook, but it creates a synchronous property, which throws if there is an asynchronous one. */
function withoutAsyncHooks<Result>(call: () => Result): Result {
  const configured = globalParameters()
  const { asyncBeforeEach: _, asyncAfterEach: __, ...others } = configured
  configureGlobal(others)
  try {
    return call()
  } finally {
    configureGlobal(configured)
  }
}
