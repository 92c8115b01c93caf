import pg from 'pg'
import { expect, it, vi } from 'vitest'
import { createPostgresBus } from '../../src/postgres/index.ts'
import { chaosProxy } from '../support/chaos-proxy.ts'
import { KEY, node, sql } from '../support/postgres-bus.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres-server.ts'
import { until } from '../support/until.ts'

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
    return { proxy, pool }
  }

  it.each(['wrong', undefined])('is refused at once with %s, and holds no connection', async (password) => {
    const { proxy, pool } = await scene(password)
    await expect(createPostgresBus({ pool, key: KEY, timeoutMs: 0 })).rejects.toMatchObject({
      code: 'permission_denied',
    })
    await until(() => proxy.sockets === 0)
  })

  it('is retried while its provider fails, without leaking connections', async () => {
    const password = vi.fn(async () => 'secret')
    const { proxy, pool } = await scene(password)
    const { bus } = await node('', { pool })
    password.mockClear().mockRejectedValue(new Error('the vault is down'))
    proxy.cut()
    await until(() => password.mock.calls.length >= 3)
    await until(() => proxy.sockets === 0)
    password.mockResolvedValue('secret')
    expect(await bus.publish({ type: 'said' })).toMatchObject({ id: 1 })
  })
})
