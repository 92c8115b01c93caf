import assert from 'node:assert/strict'
import pg from 'pg'
import { readHistory } from 'resumable-bus'
import { LogBus } from 'resumable-bus/log'
import * as postgres from 'resumable-bus/postgres'
import { handleEvents, waitForHandlers } from 'resumable-bus/router'
import { SqliteBus } from 'resumable-bus/sqlite'
import type { Events } from './channels.js'
import { schemas } from './reading.js'

export async function usePostgres(connectionString: string) {
  const pool = new pg.Pool({ connectionString })
  await pool.query(postgres.POSTGRES_SCHEMA_SQL)
  const options: postgres.PostgresBusOptions = {
    pool: pool satisfies postgres.PostgresPool,
    listenPool: pool,
    key: 'app',
    prefix: 'shop:',
    ttlMs: 60_000,
    onDiagnostic: ({ type }: postgres.PostgresDiagnostic) => console.error(type),
  }
  const bus: postgres.PostgresBus<Events> = await postgres.createPostgresBus<Events>(options)
  const frames = bus.subscribe()
  await bus.publish({ type: 'add', data: 1 })
  const client = await pool.connect()
  const wrapper: postgres.PostgresClient = { query: (text, values) => client.query(text, values) }
  await client.query('begin')
  assert.equal(await bus.publishIn(client, { type: 'add', data: 2 }), true)
  assert.equal(await bus.publishIn(wrapper, { type: 'add', data: 3 }), true)
  await client.query("select resumable_bus.publish('shop:app', 'add', '4')")
  await client.query('commit')
  client.release()
  for (const data of [1, 2, 3, 4]) assert.equal((await frames.next()).value?.data, data)
  const { rows } = await pool.query("select resumable_bus.cursor('shop:app')")
  assert.equal(rows[0].cursor, `${bus.epoch}:4`)
  await bus.close()
  await pool.end()
  assert.equal(new postgres.BackendUnavailableError('publish', 1).code, 'backend_unavailable')
}

export async function usePostgresHistory(connectionString: string) {
  const pool = new pg.Pool({ connectionString })
  const options = { pool, key: 'app', schemas, maxAgeMs: 3_600_000, checkIntervalMs: Infinity }
  const bus = await postgres.createPostgresBus(options)
  await bus.publish({ type: 'add', data: '1' })
  const client = await pool.connect()
  const prisma: postgres.OrmTransaction = {
    $queryRawUnsafe: async (text, ...values) => (await client.query(text, values)).rows,
  }
  await client.query('begin')
  assert.equal(await bus.publishIn(prisma, { type: 'add', data: '2' }), true)
  await client.query('commit')
  client.release()
  await bus.catchUp()
  const { received, refused, backendAvailable } = bus.stats()
  assert.deepEqual([received, refused, backendAvailable], [1, 0, true])
  await bus.trim(1)

  const viewer = await postgres.createPostgresBus({ ...options, readOnly: true })
  assert.deepEqual(
    (await readHistory(viewer)).events.map(({ data }): number => data),
    [2],
  )
  await assert.rejects(viewer.trim(), { code: 'read_only' })
  await Promise.all([bus.close(), viewer.close()])
  await pool.end()
}

export async function useShutdown(connectionString: string) {
  const pool = new pg.Pool({ connectionString })
  const bus = await postgres.createPostgresBus<{ ticket: string }>({ pool, key: 'kitchen' })
  assert(bus instanceof LogBus)
  assert(!(bus instanceof SqliteBus))

  const printed: string[] = []
  const printer = handleEvents(bus, { type: 'ticket' }, async ({ data }) => {
    await pool.query('select 1')
    printed.push(data)
  })
  for (const data of ['soup', 'pasta']) bus.publish({ type: 'ticket', data })
  assert.equal(await waitForHandlers([printer], 30_000), true)
  assert.deepEqual(printed, ['soup', 'pasta'])

  await printer.close()
  await bus.close()
  await pool.end()
}
