/**
 * 1,000 subscribers resume on a new process from scattered cursors, while it publishes. They arrive within about a second. They have
 * no sockets, so the memory is that of the bus and its driver.
 */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import Database from 'libsql'
import pg from 'pg'
import { createClient } from 'redis'
import { BusRegistry } from '../dist/index.js'
import { createPostgresBus } from '../dist/postgres.js'
import { createRedisBus } from '../dist/redis.js'
import { createSqliteBus } from '../dist/sqlite.js'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { startPrivateRedis } from './harness/redis-server.mjs'
import { forkCompanion, retainedMemory, temporaryDatabase } from './harness/tools.mjs'

const CLIENTS = 1000
const EVENT_BYTES = 4000
const MAX_READ_RATIO = 3
/** Less than was missed, so that SQLite too replays from its file. */
const MAX_TOTAL_BYTES = 500_000
const ROOM = { key: 'room', ringSize: 100_000 }

const BACKENDS = {
  SQLite: { start: temporaryDatabase, connect: connectSqlite },
  PostgreSQL: { start: async () => (await startPrivatePostgres()).url, connect: connectPostgres },
  Redis: { start: startRedis, connect: connectRedis },
}

export default Object.keys(BACKENDS).map((backend) => ({
  section: backend,
  // A process is new only once.
  sampling: { rounds: 5, warmups: 0, samples: 1 },
  execArgv: ['--expose-gc'],
  options: { backend },
  prepare,
  rows: [2, 20].flatMap((megabytes) => {
    const subject = { name: `${megabytes} MB behind`, missedBytes: megabytes * 1e6 }
    return [
      {
        title: `Data read when 1,000 subscribers resume on a new process, up to ${megabytes} MB behind`,
        unit: 'MB',
        subject,
        pick: ({ readBytes }) => readBytes / 1e6,
      },
      {
        title: `… peak growth of RSS for ${megabytes} MB`,
        unit: 'MB',
        subject,
        pick: ({ peakBytes }) => peakBytes / 1e6,
      },
    ]
  }),
}))

async function prepare({ backend, missedBytes }) {
  const count = missedBytes / EVENT_BYTES
  const address = await BACKENDS[backend].start()
  await once(
    forkCompanion({ file: import.meta.url, main: fill, options: { backend, address, count } }),
    'message',
  )
  const { create, bytesRead } = await BACKENDS[backend].connect(address)

  return {
    async sample() {
      const readBefore = await bytesRead()
      const { rss } = retainedMemory()
      const rooms = new BusRegistry({ create, maxTotalBytes: MAX_TOTAL_BYTES })
      const bus = await rooms.get(ROOM.key)
      let remaining = CLIENTS
      const crowd = Array.from({ length: CLIENTS }, async (_, n) => {
        await sleep(n)
        await resume(bus, ((n + 1) * 7919) % count, count)
        remaining--
      })
      const publish = async () => {
        for (; remaining > 0; await sleep(20)) assert(await bus.publish({ type: 'tick' }), 'a publish failed')
      }
      await Promise.all([...crowd, publish()])
      const readBytes = (await bytesRead()) - readBefore
      assert(
        readBytes >= 0.9 * missedBytes && readBytes <= MAX_READ_RATIO * missedBytes,
        `read ${readBytes} bytes`,
      )
      return { readBytes, peakBytes: process.resourceUsage().maxRSS * 1024 - rss }
    },
  }
}

async function resume(bus, cursor, lastId) {
  let id = cursor
  for await (const frame of bus.subscribe({ lastEventId: cursor })) {
    assert.equal(frame.id, ++id)
    if (id === lastId) return
    // As if a socket had to drain.
    if (id % 16 === 0) await nextTurn()
  }
  assert.fail('a replay ended early')
}

/** The process before the deploy. */
export async function fill({ backend, address, count }) {
  const { create, release } = await BACKENDS[backend].connect(address)
  const bus = await create()
  const input = { type: 'said', data: 'x'.repeat(EVENT_BYTES) }
  for (let n = 0; n < count; n += 100)
    await Promise.all(Array.from({ length: 100 }, () => bus.publish(input)))
  await bus.close()
  release?.()
  process.send('filled')
}

async function startRedis() {
  const { url, stop } = await startPrivateRedis()
  process.on('exit', stop)
  return url
}

async function connectRedis(url) {
  const client = await createClient({ url })
    .on('error', () => {})
    .connect()
  await client.configSet('maxmemory', '64mb')
  return {
    create: () => createRedisBus({ client, ...ROOM, maxSubscribers: CLIENTS }),
    bytesRead: async () => Number(/total_net_output_bytes:(\d+)/.exec(await client.info('stats'))[1]),
  }
}

function connectPostgres(connectionString) {
  let bytes = 0
  class CountingClient extends pg.Client {
    async query(config) {
      const result = await super.query(config)
      bytes += lengthOf(result.rows)
      return result
    }
  }
  const pool = new pg.Pool({ connectionString, Client: CountingClient })
  return {
    create: () => createPostgresBus({ pool, ...ROOM, maxSubscribers: CLIENTS }),
    bytesRead: () => bytes,
  }
}

function connectSqlite(file) {
  let bytes = 0
  const database = new Database(file)
  const prepareStatement = database.prepare.bind(database)
  database.prepare = (sql) => {
    const statement = prepareStatement(sql)
    const all = statement.all.bind(statement)
    statement.all = (...values) => {
      const rows = all(...values)
      bytes += lengthOf(rows)
      return rows
    }
    return statement
  }
  return {
    create: () => createSqliteBus({ database, ...ROOM, maxSubscribers: CLIENTS }),
    bytesRead: () => bytes,
    release: () => database.close(),
  }
}

function lengthOf(rows) {
  return rows
    .flatMap(Object.values)
    .reduce((sum, value) => sum + (value?.byteLength ?? String(value).length), 0)
}
