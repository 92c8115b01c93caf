import { runSoon } from '../../util/run-soon.ts'
import type { Bytes } from './encoder.ts'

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
  /** The last chunks and their joined bytes. They are dropped in the next microtask, so that no payload is kept. */
  let last: { readonly chunks: readonly Uint8Array[]; readonly joined: Uint8Array } | undefined

  return (bytes, chunks, size) => {
    if (last?.chunks.length === chunks.length && chunks.every((chunk, at) => chunk === last?.chunks[at])) {
      return last.joined
    }
    if (!last) {
      runSoon(() => {
        last = undefined
      })
    }
    last = { chunks, joined: bytes.join(chunks, size) }
    return last.joined
  }
}

/** Joins the frames of one stream. */
export const joined = /* @__PURE__ */ createJoiner()
