/* The port through which a projection reaches the states that a backend stores. */

import type { BusEvent } from '../core/api/event.ts'

export type States = StateFile | StateLog

type PlacedState = { readonly data: unknown; readonly lastEventId: number; readonly epoch: string }

/** SQLite stores states synchronously, and decides when. */
export interface StateFile {
  readonly kind: 'file'
  /** The last event that the log retains of an earlier epoch. 0 for the epoch of another log. */
  inheritedFrom(epoch: string): number
  /**
   * Returns the state stored under this name, or undefined if events after it are gone. Until `forget` is called, the bus calls
   * `read` whenever it must store the current one. `store` and `forget` store it immediately. `reread` returns `stored` as it is now, and
   * `readOutdated` the state whose next events are gone.
   */
  keepState(
    name: string,
    read: () => StateText | undefined,
  ): {
    readonly stored: StoredState | undefined
    store(): void
    forget(): void
    reread(): StoredState | undefined
    readOutdated(): Omit<PlacedState, 'epoch'> | undefined
  }
}

/** A state as JSON, and the last event in it. */
export interface StateText {
  readonly json: string
  readonly lastEventId: number
}

export interface StoredState {
  /** Undefined if nothing was stored yet. */
  readonly data: unknown
  readonly lastEventId: number
  /** All events after `lastEventId`. They are read as they are iterated, once, which may throw. */
  readonly events: Iterable<BusEvent>
}

/** Resolves with the next consecutive events with `afterId < id <= toId`, or with none if the first of them is gone. */
export type ReadEvents = (afterId: number, toId: number) => Promise<readonly BusEvent[]>

/** A shared log stores a state when asked to, so the projection must keep it within reach of the log's events. */
export interface StateLog {
  readonly kind: 'log'
  /** It loads states, but stores none. */
  readonly isReadOnly: boolean
  /** How many events the log keeps, including the spare ones beyond the ring. */
  readonly maxEntries: number
  readonly maxBytes: number
  /** The user has not chosen a `ringSize`. */
  readonly hasDefaultRingSize: boolean
  /** Whether publishes of this bus are pending. */
  readonly isPublishing: boolean
  /** Resolves with the latest state that any process has stored under this name, or null. */
  load(name: string): Promise<PlacedState | null>
  /** Does nothing if a newer state is stored or the bus has been reset since. Resolves with the length of the JSON. */
  save(name: string, state: PlacedState): Promise<number>
  /** Makes `close` wait up to `timeoutMs` for the user's own `save`. */
  stayOpenFor(saving: Promise<void>): void
  /** Makes `trim` call `save` and wait for it, until the returned function is called. */
  beforeTrim(save: () => Promise<void>): () => void
  /**
   * For a save that can wait. Returns undefined if the server has room for it now. Otherwise calls it when there is room, in the
   * caller's async context, and returns a function that cancels that.
   */
  deferSave(save: () => void): (() => void) | undefined
  /** Like `bus.catchUp`, but waits for as long as an outage lasts, or until the signal aborts. */
  catchUp(signal: AbortSignal): Promise<void>
  /** For a state that ends with `lastEventId`. Each read waits like `catchUp`. */
  eventsFrom(lastEventId: number, signal: AbortSignal): ReadEvents
  /**
   * Calls back when a closed bus has no more publishes or reads to wait for. It then still waits for saves. `isReachable` is false if
   * those requests timed out. Returns a function that removes the callback.
   */
  beforeRelease(finish: (isReachable: boolean) => void): () => void
}
