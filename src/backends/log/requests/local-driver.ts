import type { LogEntry } from '../shared-log.ts'

/** An event without its ID, or the end of the log if `json` is undefined. */
export interface PendingWrite {
  readonly json: string | undefined
  /** Its idempotency key, or empty. */
  readonly key: string
}

/** What a driver adds whose log is a file that this process writes itself. No method throws. */
export interface LocalDriver {
  /** Of all buses on the connection. */
  readonly publishCount: number
  /** Tries the requests that wait for a lock again. An ORM may free its connection only between two transactions, where no timer runs. */
  onPublish(): void
  /** Whether this error is worth reporting at once, although its request will be repeated. */
  isOutage(error: unknown): boolean
  /** Whether nothing was written since the last sync, which makes a safety check needless. */
  isUnchanged(): boolean
  /** The names of the stored states that the bus has open. */
  setStateNames(names: readonly string[]): void
  /**
   * Completes the pending requests synchronously. Returns the first ID of the batch with this dedup key, 0 if that is not stored, or
   * undefined if the log is locked.
   */
  finishRequests(dedupKey: string | undefined): number | undefined
  /**
   * Appends synchronously, in whatever epoch the log has. Returns the entry of each write: its own, or the one from `fromId` on that has
   * its key, or none after the end. Returns undefined if nothing could be stored.
   */
  appendNow(
    writes: readonly PendingWrite[],
    dedupKey: string,
    fromId: number,
  ): readonly (LogEntry | undefined)[] | undefined
  /** The bus is closed. Its last requests may follow, but the user's next statement may also close the database. */
  onBusClose(): void
}
