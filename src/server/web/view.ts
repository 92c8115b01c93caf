/*
 * The option `view`. The ids of such a stream carry a hash of the epoch and the view in place of the epoch. Every client sends
 * that back in its cursor, so the server remembers nothing, and a changed view is handled like a restarted bus.
 */

import type { Cursor } from '../../wire/last-event-id/index.ts'

const FNV_OFFSET = 0xcbf29ce484222325n
const FNV_PRIME = 0x100000001b3n

/** 64-bit FNV-1a over UTF-16 code units. It need not be secure: a forged cursor only skips the sender's own snapshot. */
export function viewEpoch(epoch: string, view: string): string {
  // An epoch contains no colon.
  const text = `${epoch}:${view}`
  let hash = FNV_OFFSET
  for (let at = 0; at < text.length; at++) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(text.charCodeAt(at))) * FNV_PRIME)
  }
  return `v-${hash.toString(36)}`
}

/** Translates a client's cursor for the bus. Unless it is from this view, it gets an epoch that the bus does not have. */
export function cursorOnBus({ id, epoch }: Cursor, busEpoch: string, view: string): Cursor {
  const expected = viewEpoch(busEpoch, view)
  return { id, epoch: epoch === expected ? busEpoch : expected }
}
