/** A client that is read all the time, against the server of `client-server.ts`. */

import { vi } from 'vitest'
import {
  connectSse,
  type SseHttpError,
  type SseOptions,
  type SseRetry,
  type SseStream,
} from '../../../src/client/index.ts'
import { type FakeExchange, fakeServer } from './server.ts'

type Connect = (url: string, options: SseOptions) => SseStream<{ readonly data: unknown }>

/** The stream, and everything that it hands out and tells. Needs fake timers. */
export function reading(options: SseOptions = {}, connect: Connect = connectSse) {
  const server = fakeServer()
  const retries: SseRetry[] = []
  const data: unknown[] = []
  let failed: unknown
  const stream = connect('http://test/', {
    fetch: server.fetch,
    onRetry: (retry) => retries.push(retry),
    ...options,
  })
  const over = (async () => {
    for await (const value of stream) data.push(value.data)
  })().catch((error: unknown) => {
    failed = error
  })
  return {
    server,
    stream,
    retries,
    data,
    over,
    failure: () => failed as SseHttpError,
    /** The next request, and the milliseconds until it came, by the clock. */
    async untilNext(): Promise<{ ms: number; exchange: FakeExchange }> {
      const before = server.exchanges.length
      const start = Date.now()
      while (server.exchanges.length === before) await vi.advanceTimersToNextTimerAsync()
      return { ms: Date.now() - start, exchange: await server.latest() }
    },
  }
}
