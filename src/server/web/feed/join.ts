import { runSoon } from '../../../util/run-soon.ts'
import type { Bytes } from './encoder.ts'

/** Streams with different views or filters take turns, and each kind asks for its own list. */
const MAX_RECENT = 16

/**
 * Returns a function that joins chunks into one, once for all streams that ask for the same at the same time: a burst that
 * reaches a hundred streams is the same list of encoded events for each of them. Comparing two lists takes a tenth of the time
 * that copying them does.
 */
export function createJoiner(): (
  bytes: Pick<Bytes, 'join'>,
  chunks: readonly Uint8Array[],
  size: number,
) => Uint8Array {
  /** The newest first. They are dropped in the next microtask, so that no payload is kept. */
  let recent: { readonly chunks: readonly Uint8Array[]; readonly joined: Uint8Array }[] = []

  return (bytes, chunks, size) => {
    for (const earlier of recent) {
      if (
        earlier.chunks.length === chunks.length &&
        chunks.every((chunk, at) => chunk === earlier.chunks[at])
      ) {
        return earlier.joined
      }
    }
    if (recent.length === 0) runSoon(() => (recent = []))
    const joined = bytes.join(chunks, size)
    if (recent.unshift({ chunks, joined }) > MAX_RECENT) recent.pop()
    return joined
  }
}

/** Joins the frames of one stream. */
export const joined = /* @__PURE__ */ createJoiner()
