import type { BusEvent } from '../core/event.ts'
import type { PlacedSnapshot } from './snapshot.ts'

/** A bus that keeps states of projections with its events, as that of `./sqlite`. */
export interface StateKeeper {
  /** The last event that the log has kept of an earlier epoch. 0 for the epoch of another log. */
  inheritedFrom(epoch: string): number
  /**
   * Returns the state that was stored under that name, or undefined if events after it are gone. Until `forget` is called,
   * `read` is asked for the current one, as often as it must be stored. `store` and `forget` have it stored now.
   */
  keepState(
    name: string,
    read: () => StateText | undefined,
  ): { readonly stored: StoredState | undefined; store(): void; forget(): void }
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
  /** All that came after it. */
  readonly events: readonly BusEvent[]
}

/** A bus that stores projection states on its server, such as the Redis bus. */
export interface RemoteStateKeeper {
  /** Returns the latest state stored under this name by any node, or null. */
  loadState(name: string): Promise<PlacedSnapshot | null>
  /** Does nothing if a newer state is already stored or the bus has been reset since. */
  saveState(name: string, snapshot: PlacedSnapshot): Promise<void>
  /** Makes `close` wait for an external save. */
  stayOpenFor(saving: Promise<void>): void
}
