/* What the fixed scenarios of `checkEndpoint` share. */

import type { EndpointRun, RunContext } from './endpoint-run.ts'

export interface FixedCheck {
  /** Heads the report of a failure. */
  readonly rule: string
  /** As the `path` parameter, selects this check alone. */
  readonly path: string
  run(context: RunContext): Promise<void>
}

/** Its ring never overflows. */
export const BUS = { ringSize: 20_000, maxQueued: 256 }
/** More than a route would replay to a new client as recent history. */
export const MISSED_EVENTS = 300

export async function connectAndCatchUp(run: EndpointRun, { trial }: RunContext): Promise<void> {
  await run.connect()
  trial.step('read all events')
  if (run.client.isBehind) await run.catchUp()
}

/** Enough for some events to pass the filter. */
export function countToPublish({ events, expectations }: RunContext): number {
  return expectations.filter ? Math.min(events?.length ?? Infinity, MISSED_EVENTS) : 3
}
