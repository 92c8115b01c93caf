/** What a source gives its sink. */
export type Chunk = Uint8Array | ChunkParts

/** A small chunk that is for one client only. Its sink joins the parts, since it may be able to do that without a new buffer. */
export interface ChunkParts {
  readonly parts: readonly Uint8Array[]
  /** The bytes of all parts, at most `MAX_PARTS_BYTES`. */
  readonly length: number
}

export const MAX_PARTS_BYTES = 16_384
