/*
 * `fetch` does not report the progress of an upload, so a slow one looks like a dead connection. The first attempt keeps its timeout,
 * which replaces a dead connection promptly. Each timeout then doubles the time for the next attempt, up to what the body can need.
 */

/** 64 kbit/s. */
export const MIN_UPLOAD_BYTES_PER_MS = 8
const MAX_EXTRA_MS = 300_000

/** The time to add to `timeoutMs` after `timeouts` attempts have timed out. None with `maxRetries`, whose caller has a deadline. */
export function extraUploadMs(
  body: unknown,
  timeouts: number,
  timeoutMs: number,
  maxRetries: number,
): number {
  if (timeouts === 0 || body === undefined || maxRetries < Infinity) return 0
  const uploadMs = Math.ceil(sizeOf(body) / MIN_UPLOAD_BYTES_PER_MS)
  return Math.min(timeoutMs * (2 ** timeouts - 1), uploadMs, MAX_EXTRA_MS)
}

function sizeOf(body: unknown): number {
  try {
    return new Blob(body instanceof FormData ? [...body.values()] : [body as BlobPart]).size
  } catch {
    // React Native cannot measure files or buffers.
    return Infinity
  }
}
