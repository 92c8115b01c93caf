import { invalidArgument } from '../../util/errors.ts'

/** A body must consist of bytes by the standard. But servers for Node send strings as well, so many handlers write them. */
export function asBytes(chunk: unknown): Uint8Array<ArrayBuffer> {
  if (typeof chunk === 'string') return new TextEncoder().encode(chunk)
  // Not `instanceof`, which is false for bytes of another realm, as in some test runners.
  if ((chunk as Uint8Array | null)?.BYTES_PER_ELEMENT === 1) return chunk as Uint8Array<ArrayBuffer>
  throw invalidArgument('a body must consist of bytes')
}
