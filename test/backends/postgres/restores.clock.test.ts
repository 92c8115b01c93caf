import { describe, expect, it, onTestFinished, vi } from 'vitest'
import type { LogBus } from '../../../src/backends/log/index.ts'
import { createPostgresBus } from '../../../src/backends/postgres/index.ts'
import { Follower } from '../../support/log/shared-bus.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'
import { clientOf, heard, KEY, node, poolOf, say, sql } from '../../support/postgres/bus.ts'
import { setReadOnly } from '../../support/postgres/faults.ts'
import { describeOnPostgres, PostgresServer } from '../../support/postgres/server.ts'
import { until } from '../../support/until.ts'

/** Takes a backup, and returns the function that restores it. */
type Backup = (server: PostgresServer) => Promise<() => Promise<unknown>>

const backups: Record<string, Backup> = {
  async 'a dump'(server) {
    const dump = await server.run('pg_dump', ['--clean'])
    return () => server.run('psql', ['--single-transaction', '--set=ON_ERROR_STOP=1', '--file=-'], dump)
  },
  async 'a standby that is promoted'(server) {
    const restore = server.backup()
    return async () => {
      await server.kill()
      restore()
      server.demote()
      await server.up()
      await sql(server.url, 'select pg_promote()')
    }
  },
  async 'older files, followed by reset_epochs()'(server) {
    const restore = server.backup()
    return async () => {
      await server.kill()
      restore()
      await server.up()
      await sql(server.url, 'select resumable_bus.reset_epochs()')
    }
  },
}

const sayAll = async (bus: LogBus, ...texts: string[]) => {
  for (const data of texts) await bus.publish({ type: 'said', data })
}

describeOnPostgres('a restore', () => {
  describe.each(Object.keys(backups))('from %s', (name) => {
    it('is announced to a client although no process saw the loss, and SQL has reused its ID', async () => {
      const server = await PostgresServer.start()
      const before = (await node(server.url)).bus
      await sayAll(before, 'kept')
      const restore = await backups[name]?.(server)
      await sayAll(before, 'lost')
      await before.close()
      await restore?.()
      const pool = poolOf(server.url)
      for (const data of ['new', 'newer']) await say(pool, data)

      const follower = new Follower((await node(server.url)).bus, { lastEventId: 2, epoch: before.epoch })
      expect(await heard(follower, 3)).toEqual(['kept', 'new', 'newer'])
      expect(follower.reasons).toEqual(['epoch_reset'])
    })
  })

  it('is announced by a process that stayed connected, also for a room that it did not have open', async () => {
    vi.useFakeTimers({ toFake: ['performance'] })
    onTestFinished(() => void vi.useRealTimers())
    const server = await PostgresServer.start()
    const pool = poolOf(server.url)
    const other = await node(server.url, { pool, key: 'other', checkIntervalMs: 100 })
    other.bus.subscribe()
    const before = (await node(server.url, { pool })).bus
    await sayAll(before, 'kept')
    const restore = await backups['a dump']?.(server)
    await sayAll(before, 'lost')
    await before.close()
    const { epoch } = other.bus
    await restore?.()
    for (const data of ['new', 'newer']) await say(pool, data)

    // A process checks the schema every five seconds.
    vi.advanceTimersByTime(5000)
    await until(() => other.bus.epoch !== epoch)
    const follower = new Follower((await node(server.url, { pool })).bus, {
      lastEventId: 2,
      epoch: before.epoch,
    })
    expect(await heard(follower, 3)).toEqual(['kept', 'new', 'newer'])
    expect(follower.reasons).toEqual(['epoch_reset'])
  })

  describe('where the host withholds functions', () => {
    async function hostWithout(functions: string): Promise<{ server: PostgresServer; url: string }> {
      const server = await PostgresServer.start()
      await sql(
        server.url,
        `create role app login; grant create on database postgres to app; revoke execute on function ${functions} from public`,
      )
      return { server, url: server.url.replace('postgres@', 'app@') }
    }

    it.each([
      'pg_current_wal_lsn, pg_control_system, pg_control_checkpoint',
      'pg_current_wal_lsn, pg_walfile_name',
    ])('is announced without %s', async (functions) => {
      const { server, url } = await hostWithout(functions)
      const before = await node(url)
      const restore = await backups['a standby that is promoted']?.(server)
      await before.bus.close()
      await restore?.()
      const { bus } = await node(url)
      expect([bus.epoch === before.bus.epoch, before.reports]).toEqual([false, []])
      // The control file changes again here.
      await sql(server.url, 'checkpoint')
      expect((await node(url)).bus.epoch).toBe(bus.epoch)
    })

    it('cannot be noticed without any of them, which a process reports once', async () => {
      const { url } = await hostWithout('pg_current_wal_lsn, pg_walfile_name, pg_control_checkpoint')
      const pool = poolOf(url)
      const nodes = [await node(url, { pool }), await node(url, { pool })]
      expect(nodes.flatMap(({ reports }) => reports)).toMatchObject([
        { type: 'callback_error', error: { code: 'restore_detection_unavailable' } },
      ])
    })
  })

  it('starts new epochs without waiting for any log, and tells processes that check nothing', async () => {
    const { url } = await PostgresServer.start()
    const { bus } = await node(url, { checkIntervalMs: Infinity })
    const follower = new Follower(bus)
    const client = await clientOf(url)
    await say(client, 'kept', 'untouched')
    const cursor = async () => (await sql(url, "select resumable_bus.cursor('untouched')"))[0]?.cursor
    const cursors = [await cursor()]
    for (let resets = 1; resets <= 2; resets++) {
      await client.query("begin; select from resumable_bus.logs where key = 'untouched' for update")
      await sql(url, 'select resumable_bus.reset_epochs()')
      await client.query('commit')
      cursors.push(await cursor())
      await until(() => follower.reasons.length === resets)
    }
    const untouched = (await node(url, { key: 'untouched' })).bus
    expect([new Set(cursors).size, cursors.at(-1), untouched.inheritedId]).toEqual([
      3,
      `${untouched.epoch}:1`,
      1,
    ])
    await say(client, 'new')
    expect(await heard(follower, 1)).toEqual(['new'])
  })

  it('is followed from a primary that became read-only and kept its connections', async () => {
    const [old, next] = [await PostgresServer.start(), await PostgresServer.start()]
    const proxy = await chaosProxy(old.port)
    const { bus } = await node(old.url.replace(`${old.port}`, `${proxy.port}`))
    const follower = new Follower(bus)
    await sayAll(bus, 'old')
    await setReadOnly(old, 'on')
    proxy.target = next.port
    await sayAll(bus, 'new')
    await say(poolOf(next.url), 'newer')
    expect([await heard(follower, 2), follower.reasons]).toEqual([['old', 'new', 'newer'], ['epoch_reset']])
  })

  it('is not mistaken for an ordinary restart', async () => {
    const server = await PostgresServer.start()
    const before = (await node(server.url)).bus
    await sayAll(before, 'one', 'two')
    await before.close()
    await server.stop()
    await server.up()
    const follower = new Follower((await node(server.url)).bus, { lastEventId: 1, epoch: before.epoch })
    expect([await heard(follower, 2), follower.reasons]).toEqual([['two'], []])
  })

  it('leaves a standby readable by cursor(), and says why no bus opens on it', async () => {
    const server = await PostgresServer.start()
    const { bus } = await node(server.url)
    await sayAll(bus, 'one')
    await bus.close()
    await server.stop()
    server.demote()
    await server.up()
    expect(await sql(server.url, 'select resumable_bus.cursor($1)', [KEY])).toEqual([
      { cursor: `${bus.epoch}:1` },
    ])
    await expect(
      createPostgresBus({ pool: poolOf(server.url), key: KEY, timeoutMs: 2000 }),
    ).rejects.toMatchObject({
      code: 'backend_unavailable',
      message: expect.stringContaining('standby'),
    })
  })
})
