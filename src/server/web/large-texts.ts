/*
 * Lets transports that send the same large text hold it once, however slow their clients are. Sessions translate events for
 * themselves, so texts are matched by content, and not by event as in `SharedEncodings`.
 */

import { WeakValues } from '../../util/weak-values.ts'
import { SLICE_BYTES } from '../stream/chunk.ts'

/** Texts of the same length usually differ near an end: in their ID line, or in what `translate` has added. */
const END_LENGTH = 128

export interface LargeText {
  readonly text: string
  /** Set by the first transport that writes it. */
  bytes?: Uint8Array
}

/** One candidate for each key, so that many similar texts cost one comparison each. */
const held = /* @__PURE__ */ new WeakValues<LargeText>()

/** Returns the same object for equal texts while anybody holds it. Undefined for a text that is cheap to copy. */
export function shareIfLarge(text: string): LargeText | undefined {
  if (text.length <= SLICE_BYTES || typeof WeakRef !== 'function') return undefined
  // Serialized, since a slice would keep the whole text alive.
  const key = JSON.stringify([text.length, text.slice(0, END_LENGTH), text.slice(-END_LENGTH)])
  const known = held.get(key)
  if (known?.text === text) return known
  const large = { text }
  held.set(key, large)
  return large
}
