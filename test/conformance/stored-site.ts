/* What the rules for stored handlers and held events need of a backend. */

import { onTestFinished } from 'vitest'
import {
  type Gap,
  type HandleEventsOptions,
  type Handler,
  handleEvents,
  waitForHandlers,
} from '../../src/extensions/router/index.ts'
import type { BusEvent, Diagnostic } from '../../src/index.ts'
import type { ConformingBus, OpenOptions } from './world.ts'

/** One new log. Its buses are closed after the test. */
export interface StoredSite {
  open(options?: OpenOptions & { readOnly?: boolean }): Promise<ConformingBus>
  /** How many events the backend stores, including held ones. */
  countStored(): Promise<number>
}

export type StartStoredSite = () => Promise<StoredSite>

/** Longer than a test may take, so a result cannot come from the timeout. */
const NEVER = 600_000

/** A stored handler that records what it gets. `handle` runs after an event is recorded. */
export function record(bus: ConformingBus, options: HandleEventsOptions = {}, handle?: Handler<BusEvent>) {
  const got: (number | Gap)[] = []
  const errors: unknown[] = []
  const settings = { onGap: (gap: Gap) => got.push(gap), onError: (error: unknown) => errors.push(error) }
  const handler = handleEvents(
    bus,
    { storeAs: 'mails', lastEventId: 0, ...settings, ...options },
    (event, context) => {
      got.push(event.id)
      return handle?.(event, context)
    },
  )
  onTestFinished(() => void handler.close())
  return { handler, got, errors, done: () => waitForHandlers([handler], NEVER) }
}

/** Runs a stored handler until it has caught up, and returns what it got. */
export async function work(bus: ConformingBus, options?: HandleEventsOptions): Promise<(number | Gap)[]> {
  const { handler, got, errors, done } = record(bus, options)
  await done()
  await handler.close()
  if (errors.length > 0) throw errors[0]
  return got
}

export async function publishTypes(bus: ConformingBus, ...types: string[]): Promise<void> {
  for (const type of types) await bus.publish({ type })
}

/** Publishes in groups, as an import would. Every thousandth event has the type `rare`. */
export async function importEvents(bus: ConformingBus, count: number, data: unknown = 0): Promise<void> {
  for (let done = 0; done < count; done += 1000) {
    const length = Math.min(1000, count - done)
    await Promise.all(
      Array.from({ length }, (_, at) => bus.publish({ type: at === 0 ? 'rare' : 'usual', data })),
    )
  }
}

/** The names of the `projection_behind` warnings of a bus. */
export function lostHolds() {
  const names: string[] = []
  const onDiagnostic = (diagnostic: Diagnostic): void => {
    const error =
      diagnostic.type === 'callback_error'
        ? (diagnostic.error as { code: string; names: string[] })
        : undefined
    if (error?.code === 'projection_behind') names.push(...error.names)
  }
  return { names, onDiagnostic }
}
