import pg from 'pg'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { block } from '../../support/clock.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'
import { node, poolOf, recordingPool } from '../../support/postgres/bus.ts'
import { describeOnPostgres, PostgresServer } from '../../support/postgres/server.ts'
import { until } from '../../support/until.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] }))
afterEach(() => void vi.useRealTimers())

describeOnPostgres('a query that takes more than 15 s', () => {
  it('succeeds if a blocked event loop was the cause', async () => {
    const { url } = await PostgresServer.start()
    const results: Promise<unknown>[] = []
    class Client extends pg.Client {
      override query(config: unknown): never {
        const result = super.query(config as pg.QueryConfig)
        if ((config as pg.QueryConfig).text.startsWith('select resumable_bus.append(')) {
          results.push(result.then(({ rows }) => rows))
          queueMicrotask(() => block(60_000))
        }
        return result as never
      }
    }
    const { bus, reports } = await node(url, { pool: poolOf(url, { Client: Client as never }) })
    await bus.publish({ type: 'said' })
    expect([await Promise.all(results), reports]).toEqual([[[['1']]], []])
  })

  it('ends its connection if the server is silent', async () => {
    const proxy = await chaosProxy((await PostgresServer.start()).port)
    const { pool, traffic } = recordingPool(`postgres://postgres@127.0.0.1:${proxy.port}/postgres`)
    const { bus } = await node('', { pool, timeoutMs: 0 })
    await until(() => traffic.pending === 0)
    proxy.silence()
    const published = bus.publish({ type: 'said' })
    await until(() => traffic.pending > 0)
    await until(() => {
      vi.advanceTimersByTime(100)
      return bus.lastEventId === 1
    })
    expect(await published).toMatchObject({ id: 1 })
  })
})

describeOnPostgres("pg's query_timeout", () => {
  /** The delays of the timers that `pg` sets for the statements that contain `text`. */
  async function timersOf(text: string, search: string, settings: pg.PoolConfig): Promise<unknown[]> {
    const url = (await PostgresServer.start()).url + search
    const delays: unknown[] = []
    class Client extends pg.Client {
      override query(config: unknown): never {
        const timers = vi.spyOn(globalThis, 'setTimeout')
        const result = super.query(config as pg.QueryConfig)
        if (JSON.stringify(config).includes(text)) delays.push(timers.mock.lastCall?.[1])
        timers.mockRestore()
        return result as never
      }
    }
    const { bus } = await node(url, { pool: poolOf(url, { ...settings, Client: Client as never }) })
    await bus.publish({ type: 'said' })
    return [...new Set(delays)]
  }
  const onConnect = async (client: pg.ClientBase) => void (await client.query('select 1 as hook'))
  const verify = (client: pg.ClientBase, done: () => void) => void onConnect(client).then(done)

  it.each([
    ['no setting', '', {}],
    ['an option', '', { query_timeout: 1000 }],
    ['the URL', '?query_timeout=1000', {}],
    ['a hook', '', { onConnect }],
  ])('sets no timer for the queries of a bus, with %s', async (_, search, settings) => {
    expect(await timersOf('resumable_bus.', search, settings)).toEqual([undefined])
  })

  it.each([{ onConnect }, { verify }])('limits the queries of a hook to 15 s: %o', async (settings) => {
    expect(await timersOf('as hook', '', settings as pg.PoolConfig)).toEqual([15_000])
  })
})
