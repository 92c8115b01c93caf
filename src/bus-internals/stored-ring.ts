/* A bus without a `ringSize` keeps a larger ring that its log has, so that a script with default options deletes no history. */

import { type EventBusOptions, MAX_RING_SIZE } from '../core/api/options.ts'

/** The limits that are stored with a log. */
export interface StoredRing {
  readonly ringSize: number
  readonly maxRingBytes: number
}

/** The options of a bus without a `ringSize` on a log with this ring. Time limits are not kept, or an app could not remove them. */
export function withStoredRing<Options extends StoredRing & { readonly measured: boolean }>(
  options: Options,
  stored: StoredRing | undefined,
): Options {
  if (!stored || stored.ringSize <= options.ringSize) return options
  const maxRingBytes = options.maxRingBytes < Infinity ? options.maxRingBytes : stored.maxRingBytes
  const ringSize = Math.min(stored.ringSize, MAX_RING_SIZE)
  return { ...options, ringSize, maxRingBytes, measured: options.measured || maxRingBytes < Infinity }
}

/** Whether the user has asked for no byte limit, on a bus that would otherwise keep that of a stored ring. */
export function liftsByteLimit({ ringSize, maxRingBytes }: EventBusOptions): boolean {
  return ringSize === undefined && maxRingBytes === Infinity
}
