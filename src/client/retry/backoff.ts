// Enough for any base to reach any cap. With more, the doubled number would become Infinity, and 0 times that is NaN.
const MAX_DOUBLINGS = 40

/**
 * Milliseconds until the next attempt after so many failures in a row.
 *
 * The base doubles with each failure up to the cap. A random part of up to a half on top keeps the clients of a server that was
 * lost from coming back all at once; at the cap it is taken off instead. The result is never below the base, which the server
 * may have asked for, nor above the cap.
 */
export function backoff(baseMs: number, maxMs: number, failures: number, jitter = Math.random()): number {
  const longest = Math.min(maxMs, 1.5 * baseMs * 2 ** Math.min(failures, MAX_DOUBLINGS))
  return Math.round(Math.max(Math.min(baseMs, maxMs), (longest * (2 + jitter)) / 3))
}
