import { describe, expect, it } from 'vitest'
import type { LogBus } from '../../src/log/index.ts'
import { createPostgresBus } from '../../src/postgres/index.ts'
import { heard, KEY, node, poolOf, say, sql } from '../support/postgres-bus.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres-server.ts'
import { Follower } from '../support/shared-bus.ts'
import { until } from '../support/until.ts'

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
    const server = await PostgresServer.start()
    const pool = poolOf(server.url)
    const other = await node(server.url, { pool, key: 'other' })
    const before = (await node(server.url, { pool })).bus
    await sayAll(before, 'kept')
    const restore = await backups['a dump']?.(server)
    await sayAll(before, 'lost')
    await before.close()
    const { epoch } = other.bus
    await restore?.()
    for (const data of ['new', 'newer']) await say(pool, data)

    await until(() => other.bus.epoch !== epoch)
    const follower = new Follower((await node(server.url, { pool })).bus, {
      lastEventId: 2,
      epoch: before.epoch,
    })
    expect(await heard(follower, 3)).toEqual(['kept', 'new', 'newer'])
    expect(follower.reasons).toEqual(['epoch_reset'])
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
