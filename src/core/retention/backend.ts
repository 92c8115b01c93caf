/* What a bus with a backend offers the other layers, beyond its public API. */

import type { BusEvent } from '../api/event.ts'

/** Tells whether a bus has been without its backend for so long that its readers must not be taken as up to date. */
export interface Outage {
  readonly isProlonged: boolean
  /** Calls back when an outage becomes prolonged, and periodically while it lasts. Returns a function that removes the listener. */
  onProlonged(listener: () => void): () => void
}

/** Resolves with the next consecutive events with `afterId < id <= toId`, or with none if the first of them is gone. */
export type ReadEvents = (afterId: number, toId: number) => Promise<readonly BusEvent[]>

/** What a projection with `storeAs` needs of a shared log, to keep its stored state within reach of the log's events. */
export interface StateLog {
  /** How many events the log keeps, including the spare ones beyond the ring. */
  readonly maxEntries: number
  readonly maxBytes: number
  /** The user has not chosen a `ringSize`. */
  readonly hasDefaultRingSize: boolean
  /** Whether publishes of this bus are pending. */
  readonly isPublishing: boolean
  /** Like `bus.saveState`. Resolves with the length of the JSON. */
  save(name: string, snapshot: { data: unknown; lastEventId: number; epoch: string }): Promise<number>
  /**
   * For a save that can wait. Returns undefined if the server has room for it now. Otherwise calls it when there is room, in the
   * caller's async context, and returns a function that cancels that.
   */
  deferSave(save: () => void): (() => void) | undefined
  /** Like `bus.catchUp`, but waits for as long as an outage lasts, or until the signal aborts. */
  catchUp(signal: AbortSignal): Promise<void>
  /** For a state that ends with `lastEventId`. Each read waits like `catchUp`. */
  readerFrom(lastEventId: number, signal: AbortSignal): ReadEvents
  /**
   * Calls back when a closed bus has no more publishes or reads to wait for. It then still waits for saves. `isReachable` is false if
   * those requests timed out. Returns a function that removes the callback.
   */
  beforeRelease(finish: (isReachable: boolean) => void): () => void
}

/** Waits for what is on its way between a bus and its backend. */
export interface InFlight {
  /** Resolves when the publishes that are pending now have been delivered or have failed. */
  published(): Promise<void>
  /** On SQLite, whose `close` cannot wait: whether accepted events or an end have yet to be stored. */
  hasPendingWrites?(): boolean
  /** On a shared log. Like `bus.catchUp`, but waits for as long as an outage lasts, or until the signal aborts. */
  catchUp?(signal: AbortSignal): Promise<void>
}

export interface Backend extends InFlight {
  /** The key of its log, for error messages. Only on a built-in backend. */
  readonly logKey: string | undefined
  /** Only on a shared log, like the members below. */
  readonly outage?: Outage
  /** Whether the bus stopped following its log while it was idle, and has yet to catch up. */
  isStale?(): boolean
  /** The events with `afterId < id <= toId` that can be read. The ring has only the newest. */
  readRange?(afterId: number, toId: number): Promise<BusEvent[]>
  /** Missing with `readOnly`. */
  stateLog?(): StateLog
}
