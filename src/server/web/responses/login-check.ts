/* A route checks access only when a stream connects, so a stream must not stay open forever if its client will ask again. */

import type { SseRequest } from '../request.ts'

/**
 * Whether the client is known to reconnect. A browser's `EventSource` sends these three headers, as do our clients. Other readers
 * take the end of a response for the end of the stream, and only `Pragma` tells Go's r3labs/sse and Symfony apart. Repeating a POST
 * may repeat its work, hence `isRepeatable`.
 */
export function reconnects({ method, header }: SseRequest, isRepeatable = method === 'GET'): boolean {
  const skipsCaches = header('cache-control') === 'no-cache' && header('pragma') === 'no-cache'
  return isRepeatable && header('accept') === 'text/event-stream' && skipsCaches
}
