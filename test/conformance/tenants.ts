/** An app with a database per tenant, whose client is a Proxy that leads to that of the current request. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, onTestFinished } from 'vitest'
import type { LogBus } from '../../src/backends/log/index.ts'
import { readHistory } from '../../src/index.ts'
import { until } from '../support/until.ts'

export const PROXY_STYLES = ['binds', 'looks up at each call', 'only reads'] as const
type ProxyStyle = (typeof PROXY_STYLES)[number]

/** Outside a request, the Proxy leads to `fallback`, or throws. A request's store is emptied at its end. */
export function tenantApp<Client extends object>(style: ProxyStyle, fallback?: Client) {
  const storage = new AsyncLocalStorage<Client[]>()
  const current = () =>
    (storage.getStore()?.[0] ?? fallback) as Record<PropertyKey, (...args: unknown[]) => unknown>
  const proxy = new Proxy(
    {},
    {
      get(_, name) {
        const value = current()[name]
        if (typeof value !== 'function' || style === 'only reads') return value
        return style === 'binds' ? value.bind(current()) : (...args: unknown[]) => current()[name]?.(...args)
      },
    },
  ) as Client
  async function request<T>(client: Client, handle: () => T | Promise<T>): Promise<T> {
    const store = [client]
    try {
      return await storage.run(store, handle)
    } finally {
      store.pop()
    }
  }
  return { proxy, request }
}

interface Tenants<Client> {
  readonly clients: readonly [Client, Client]
  open(client: Client, key: string): LogBus | Promise<LogBus>
  /** Ends the connections of all buses. */
  disconnect?(): Promise<unknown>
}

/** Each bus stores and delivers only its tenant's events, whichever request uses it. */
export async function expectIsolation<Client extends object>(
  { clients, open, disconnect }: Tenants<Client>,
  styles: readonly ProxyStyle[] = PROXY_STYLES,
): Promise<void> {
  for (const style of styles) {
    for (const fallback of [undefined, clients[0]]) {
      const key = `${style}, ${fallback ? 'with' : 'without'} a fallback`
      const { proxy, request } = tenantApp(style, fallback)
      const buses = await Promise.all(clients.map((client) => request(client, async () => open(proxy, key))))
      const closeAll = async () => void (await Promise.all(buses.map((bus) => bus.close())))
      onTestFinished(closeAll)
      const heard = buses.map(dataOf)
      for (const [round, client] of clients.entries()) {
        for (const [data, bus] of buses.entries())
          await request(client, () => bus.publish({ type: 'said', data }))
        await until(() => heard.every(({ length }) => length > round))
        if (round === 0) await disconnect?.()
      }
      await closeAll()
      for (const [tenant, client] of clients.entries()) {
        const direct = await open(client, key)
        const { events } = await readHistory(direct)
        await direct.close()
        const own = [tenant, tenant]
        expect({ heard: heard[tenant], stored: events.map(({ data }) => data) }, key).toEqual({
          heard: own,
          stored: own,
        })
      }
    }
  }
}

function dataOf(bus: LogBus): unknown[] {
  const heard: unknown[] = []
  void (async () => {
    for await (const { data } of bus.subscribe()) heard.push(data)
  })()
  return heard
}
