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
