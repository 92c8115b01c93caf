/** A store of ticks, against the server of `client-server.ts`. Needs fake timers. */

import { onTestFinished } from 'vitest'
import { createStore, type StateStore, type StoreOptions } from '../../../src/extensions/state/index.ts'
import type { BusEvent } from '../../../src/index.ts'
import { type FakeExchange, fakeServer } from '../client/server.ts'
import { pass } from '../clock.ts'

/** The ids of all events that are in a state. */
export type Ticks = readonly number[]

export const ticks = {
  initial: [] as Ticks,
  reduce: (state: Ticks, event: BusEvent): Ticks => [...state, event.id],
}

export interface Scene {
  readonly store: StateStore<Ticks>
  /** Every state and status that a listener has seen. */
  readonly seen: [state: Ticks, status: string][]
  readonly exchanges: readonly FakeExchange[]
  /** Sends a text on the present connection, which is opened if it was not. */
  send(text: string): Promise<void>
  /** Cuts the connection. Resolves with the request that follows. */
  cut(): Promise<FakeExchange>
  /** The next request, however long that takes, and the milliseconds until it came. */
  nextRequest(): Promise<{ readonly exchange: FakeExchange; readonly ms: number }>
}

export function openStore(options: Partial<StoreOptions<Ticks>> = {}): Scene {
  const server = fakeServer()
  const store = createStore<Ticks>('http://test/', { fetch: server.fetch, ...ticks, ...options })
  onTestFinished(store.close)
  const seen: Scene['seen'] = []
  store.subscribe(() => seen.push([store.getSnapshot(), store.status]))
  const opened = new Set<FakeExchange>()
  const nextRequest: Scene['nextRequest'] = async () => {
    const before = server.exchanges.length
    const start = Date.now()
    while (server.exchanges.length === before) await pass(10)
    return { exchange: await server.latest(), ms: Date.now() - start }
  }
  return {
    store,
    seen,
    exchanges: server.exchanges,
    nextRequest,
    async send(text) {
      const exchange = await server.latest()
      if (opened.has(exchange)) exchange.send(text)
      else exchange.answer(text)
      opened.add(exchange)
      await server.latest()
    },
    async cut() {
      ;(await server.latest()).end()
      return (await nextRequest()).exchange
    },
  }
}
