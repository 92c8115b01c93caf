/**
 * A position in an event stream: after event `id` in `epoch`. `id` is an integer from 0 (before the first event) to
 * 2^53 − 1. `epoch` matches [A-Za-z0-9_-]{1,64} and is omitted if unknown.
 */
export interface Cursor {
  /** The ID of the last event received, or 0 before the first. */
  readonly id: number
  /** The ID sequence that `id` belongs to. Without it, a restart of the bus can go unnoticed. */
  readonly epoch?: string
}

/** A `Cursor` as an argument: `epoch` may also be `undefined`. */
export interface CursorInput {
  /** An integer from 0 to 2^53 − 1. */
  readonly id: number
  /** Must match `[A-Za-z0-9_-]{1,64}`. */
  readonly epoch?: string | undefined
}

/** `7`, or `<epoch>:7`. The values must have been checked. */
export function cursorText(id: number, epoch: string | undefined): string {
  return epoch === undefined ? `${id}` : `${epoch}:${id}`
}

export const EPOCH_PATTERN = /^[\w-]{1,64}$/

/** Matches `cursorText`, and leading zeros where there is no epoch. The groups are the epoch and the id. */
const CURSOR_PATTERN = /^(?:([^:]+):(?!0\d))?(\d+)$/

/** Reads what `cursorText` wrote. Any other text gives undefined. */
export function readCursor(text: string): Cursor | undefined {
  const [, epoch, digits] = CURSOR_PATTERN.exec(text) ?? []
  // `Number` rounds no larger number into the range: every integer past 2^53 − 1 becomes at least 2^53, which is not safe.
  const id = Number(digits)
  if (!Number.isSafeInteger(id)) return undefined
  if (epoch === undefined) return { id }
  return EPOCH_PATTERN.test(epoch) ? { id, epoch } : undefined
}
