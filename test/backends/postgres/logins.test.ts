import pg from 'pg'
import { expect, it, vi } from 'vitest'
import { createPostgresBus } from '../../../src/backends/postgres/index.ts'
import { Follower } from '../../support/log/shared-bus.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'
import { heard, KEY, node, poolOf, sql } from '../../support/postgres/bus.ts'
import { describeOnPostgres, PostgresServer } from '../../support/postgres/server.ts'
import { until } from '../../support/until.ts'

describeOnPostgres('a login with a password', () => {
  /** The proxy counts the sockets. */
  async function scene(password: pg.PoolConfig['password']) {
    const server = await PostgresServer.start()
    await sql(server.url, "create role with_password superuser login password 'secret'")
    const proxy = await chaosProxy(server.port)
    const pool = new pg.Pool({
      host: '127.0.0.1',
      port: proxy.port,
      database: 'postgres',
      user: 'with_password',
      password,
    })
    return { server, proxy, pool }
  }

  it.each(['wrong', undefined])('is refused at once with %s, and holds no connection', async (password) => {
    const { proxy, pool } = await scene(password)
    await expect(createPostgresBus({ pool, key: KEY, timeoutMs: 0 })).rejects.toMatchObject({
      code: 'permission_denied',
    })
    await until(() => proxy.sockets === 0)
  })

  it.each<[string, (pool: pg.Pool) => void]>([
    ['password', ({ options }) => Object.assign(options, { password: 'new' })],
    [
      'connectionString',
      ({ options }) =>
        Object.assign(options, {
          connectionString: `postgres://with_password:new@127.0.0.1:${options.port}/postgres`,
        }),
    ],
  ])('follows a new %s in the options of its own pool, whether or not the bus is read', async (_, rotate) => {
    const { server, proxy, pool: outdated } = await scene('secret')
    // Equal settings, so all three share their connections at first.
    const copy = () => new pg.Pool({ ...outdated.options, password: 'secret' })
    const pools = [copy(), copy()] as const
    const left = await node('', { pool: outdated })
    const [read, idle] = [await node('', { pool: pools[0] }), await node('', { pool: pools[1] })]
    const follower = new Follower(read.bus)
    await sql(server.url, "alter role with_password password 'new'")
    pools.forEach(rotate)
    proxy.cut()
    await idle.bus.publish({ type: 'said', data: 1 })
    expect(await heard(follower, 1)).toEqual([1])
    await expect(left.bus.publish({ type: 'said' })).rejects.toMatchObject({ code: 'permission_denied' })
  })

  it('follows a new password when only the connections for queries are lost', async () => {
    const { server, pool } = await scene('secret')
    const { bus, reports } = await node('', { pool, listenPool: poolOf(server.url) })
    await sql(server.url, "alter role with_password password 'new'")
    pool.options.password = 'new'
    await sql(
      server.url,
      "select pg_terminate_backend(pid, 10000) from pg_stat_activity where usename = 'with_password'",
    )
    expect([await bus.publish({ type: 'said' }), reports]).toMatchObject([{ id: 1 }, []])
  })

  it('is retried while its provider fails, without leaking connections', async () => {
    const password = vi.fn(async () => 'secret')
    const { proxy, pool } = await scene(password)
    const { bus } = await node('', { pool })
    bus.subscribe()
    password.mockClear().mockRejectedValue(new Error('the vault is down'))
    proxy.cut()
    await until(() => password.mock.calls.length >= 3)
    await until(() => proxy.sockets === 0)
    password.mockResolvedValue('secret')
    expect(await bus.publish({ type: 'said' })).toMatchObject({ id: 1 })
  })
})
