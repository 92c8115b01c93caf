import pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { createPostgresBus, type PostgresBus } from '../../src/backends/postgres/index.ts'
import { Follower } from '../support/log/shared-bus.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'
import { heard, poolOf, say } from '../support/postgres/bus.ts'
import {
  describeOnPgBouncer,
  describeOnPostgres,
  PostgresServer,
  startPgBouncer,
} from '../support/postgres/server.ts'
import { untilAsync } from '../support/until.ts'

const PRINTED = printedWith('backends/edge-cases.md', 'tcp_user_timeout')
const ROWS = 30_000

/** Runs the recipe, and returns its bus and the client on which that bus listens. */
async function open(pool: pg.Pool, directUrl: string, source = PRINTED) {
  const { openBus, listenPool } = evaluate<{
    openBus(pool: pg.Pool, key: string): Promise<PostgresBus>
    listenPool: pg.Pool
  }>(
    `const process = ${JSON.stringify({ env: { DIRECT_DATABASE_URL: directUrl } })}\n${source}export { listenPool }`,
    { pg, 'resumable-bus/postgres': { createPostgresBus } },
  )
  const listener = new Promise<pg.PoolClient>((resolve) => listenPool.on('connect', resolve))
  const bus = await openBus(pool, 'room')
  onTestFinished(() => bus.close())
  return { bus, listener: await listener }
}

async function timeoutOf(client: pg.Pool | pg.PoolClient): Promise<number> {
  return Number((await client.query('show tcp_user_timeout')).rows[0].tcp_user_timeout)
}

/** Stops reading from the client's socket. */
function freeze(client: pg.PoolClient, observer: pg.Pool) {
  const { connection, processID } = client as unknown as pg.Client & { processID: number }
  connection.stream.pause()
  const activity = async () =>
    (await observer.query('select wait_event from pg_stat_activity where pid = $1', [processID])).rows[0]
  return {
    thaw: () => connection.stream.resume(),
    untilFull: () =>
      untilAsync(async () => (await activity())?.wait_event === 'ClientWrite', 'a full socket'),
    untilEnded: () => untilAsync(async () => !(await activity()), 'the server to end the connection'),
  }
}

async function startPausedExport(pool: pg.Pool) {
  const client = (await pool.connect()).on('error', () => {})
  onTestFinished(() => client.release(true))
  const outcome = client.query(`select repeat('x', 1000) from generate_series(1, ${ROWS})`).then(
    ({ rowCount }) => rowCount,
    () => 'failed',
  )
  return { ...freeze(client, pool), outcome }
}

describe.runIf(process.platform === 'linux')('tcp_user_timeout', () => {
  describeOnPostgres('on a direct connection', () => {
    test('ends a frozen listener, which recovers, and spares a paused export', async () => {
      const { url } = await PostgresServer.start()
      const pool = poolOf(url)
      const { bus, listener } = await open(pool, url, PRINTED.replace('30s', '1s'))
      const follower = new Follower(bus)
      const exporting = await startPausedExport(pool)
      await exporting.untilFull()

      const frozen = freeze(listener, pool)
      await pool.query(
        "select pg_notify(resumable_bus.channel(), repeat('x', 7000) || n) from generate_series(1, 3000) n",
      )
      await frozen.untilEnded()
      await say(pool, 1)

      frozen.thaw()
      exporting.thaw()
      expect(await exporting.outcome).toBe(ROWS)
      expect(await heard(follower, 1)).toEqual([1])
    })

    test('ends a paused export if it is set for the role', async () => {
      const { url } = await PostgresServer.start()
      await poolOf(url).query("alter role postgres set tcp_user_timeout = '1s'")
      const exporting = await startPausedExport(poolOf(url))
      await exporting.untilEnded()
      exporting.thaw()
      expect(await exporting.outcome).toBe('failed')
    })

    test.each([
      [30_000, ''],
      [0, '?options=-c%20search_path=public'],
      [30_000, '?options=-c%20search_path=public%20-c%20tcp_user_timeout=30s'],
    ])('is %i ms if the URL has the query %j', async (timeout, query) => {
      const { url } = await PostgresServer.start()
      const { listener } = await open(poolOf(url), url + query)
      expect(await timeoutOf(listener)).toBe(timeout)
    })
  })

  describeOnPgBouncer('with PgBouncer', () => {
    test('applies only to the direct listener', async () => {
      const { url } = await PostgresServer.start()
      const pool = poolOf(await startPgBouncer(url, 'transaction'))
      const { listener } = await open(pool, url)
      expect([await timeoutOf(listener), await timeoutOf(pool)]).toEqual([30_000, 0])
    })

    test('is refused even in session mode', async () => {
      const url = await startPgBouncer((await PostgresServer.start()).url, 'session')
      await expect(open(poolOf(url), url)).rejects.toThrow(/unsupported startup parameter/)
    })
  })
})
