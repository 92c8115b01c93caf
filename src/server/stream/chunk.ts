/** What a source gives its sink. */
export type Chunk = Uint8Array | ChunkParts

/** A chunk that its sink joins, since only the sink knows whether it needs a copy of its own. */
export interface ChunkParts {
  readonly parts: readonly Uint8Array[]
  /** The bytes of all parts. */
  readonly length: number
}

/** Frames are joined into chunks of up to this size. */
export const CHUNK_BYTES = 65_536

/** A larger chunk is written in slices. A sink may copy what it is given, and a slow client holds that copy. */
export const SLICE_BYTES = 262_144

export function partsOf(chunk: Chunk): readonly Uint8Array[] {
  return 'parts' in chunk ? chunk.parts : [chunk]
}

/** Views of the chunk's bytes, none larger than `SLICE_BYTES`. */
export function slicesOf(chunk: Chunk): Uint8Array[] {
  const slices: Uint8Array[] = []
  for (const part of partsOf(chunk)) {
    for (let at = 0; at < part.length; at += SLICE_BYTES) slices.push(part.subarray(at, at + SLICE_BYTES))
  }
  return slices
}
