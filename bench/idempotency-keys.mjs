/**
 * `publish` with a random UUID as its idempotency key, against `publish` without a key. Rings are full, so each event also deletes an
 * older one and its key. A subscriber reads every event.
 */

import { randomUUID } from 'node:crypto'
import Database from 'libsql'
import pg from 'pg'
import { createClient } from 'redis'
import { EventBus } from '../dist/index.js'
import { createPostgresBus } from '../dist/postgres.js'
import { createRedisBus } from '../dist/redis.js'
import { createSqliteBus } from '../dist/sqlite.js'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { fail, retainedMemory, temporaryDatabase } from './harness/tools.mjs'

const RING_SIZE = 8000
const INPUT = { type: 'chunk', data: { text: 'x'.repeat(100) } }

const keyed = { name: 'With keys', hasKeys: true }
const unkeyed = { name: 'Without keys', hasKeys: false }

const STORED = [
  { name: 'SQLite', open: openSqlite, singles: 2000 },
  { name: 'PostgreSQL', open: openPostgres, singles: 320 },
  { name: 'Redis', open: openRedis, singles: 1024 },
]

export default [
  ...STORED.map((backend) => timing(backend, RING_SIZE)),
  ...STORED.map((backend) => timing(backend, 10 * RING_SIZE)),
  ...[{ name: 'Memory', open: openMemory }, ...STORED].map(storage),
].map((variant) => ({
  ...variant,
  section: 'Idempotency keys',
  needsRedis: variant.options.open === openRedis,
}))

function timing({ name, ...backend }, ringSize) {
  const row = (title, pick) => ({ title, unit: 'µs', subject: keyed, baselines: [unkeyed], pick })
  return {
    sampling: { rounds: 1, warmups: 2, samples: 9 },
    options: { ...backend, ringSize },
    async prepare(options) {
      const { publish } = await start(options)
      await publish(ringSize + 1000, 100)
      return {
        sample: async () => ({
          single: await publish(options.singles, 1),
          small: await publish(1600, 16),
          burst: await publish(5000, 100),
        }),
      }
    },
    rows: [
      row(`${name}, ring of ${ringSize.toLocaleString('en')}, one at a time`, ({ single }) => single),
      row('… in bursts of 16, per event', ({ small }) => small),
      row('… in bursts of 100, per event', ({ burst }) => burst),
    ],
  }
}

function storage({ name, open }) {
  return {
    sampling: { rounds: 1, warmups: 0, samples: 1 },
    execArgv: ['--expose-gc'],
    options: { open, ringSize: RING_SIZE },
    async prepare(options) {
      const { publish, storedBytes } = await start(options)
      const bytesAfter = async (rings) => {
        await publish(rings * RING_SIZE, 100)
        return storedBytes()
      }
      return { sample: async () => ({ early: await bytesAfter(2), late: await bytesAfter(10) }) }
    },
    rows: [
      {
        title: `${name}, storage per retained event`,
        unit: 'B',
        subject: keyed,
        baselines: [unkeyed],
        pick: ({ late }) => late / RING_SIZE,
      },
      {
        title: '… growth over ten times the ring',
        unit: '×',
        subject: keyed,
        pick: ({ early, late }) => late / early,
      },
    ],
  }
}

async function start({ open, ringSize, hasKeys }) {
  const { bus, storedBytes } = await open(ringSize)
  void readAll(bus)
  return {
    storedBytes,
    /** Returns microseconds per event. */
    async publish(count, burst) {
      // Parsing makes flat strings, like those from a network.
      const keys = hasKeys && JSON.parse(JSON.stringify(Array.from({ length: count }, () => randomUUID())))
      const publishOne = () => bus.publish(INPUT, keys ? { idempotencyKey: keys.pop() } : undefined)
      const lastId = bus.lastEventId + count
      const startedAt = performance.now()
      for (let sent = 0; sent < count; sent += burst)
        await Promise.all(Array.from({ length: burst }, publishOne))
      if (bus.lastEventId !== lastId) fail('An event was not stored')
      return ((performance.now() - startedAt) * 1000) / count
    },
  }
}

async function readAll(bus) {
  let lastId = 0
  for await (const frames of bus.subscribe({ maxQueued: Infinity }).batches()) {
    for (const { id } of frames) if (id !== ++lastId) fail(`Event ${lastId} was not delivered`)
  }
}

function openMemory(ringSize) {
  const before = retainedMemory().heapUsed
  return { bus: new EventBus({ ringSize }), storedBytes: () => retainedMemory().heapUsed - before }
}

function openSqlite(ringSize) {
  const database = new Database(temporaryDatabase())
  database.exec('PRAGMA synchronous = NORMAL')
  const size = 'SELECT page_count * page_size AS bytes FROM pragma_page_count, pragma_page_size'
  return {
    bus: createSqliteBus({ database, key: 'bus', ringSize }),
    storedBytes: () => database.prepare(size).all()[0].bytes,
  }
}

async function openPostgres(ringSize) {
  const pool = new pg.Pool({ connectionString: (await startPrivatePostgres()).url })
  return {
    bus: await createPostgresBus({ pool, key: 'bus', ringSize }),
    /** Without dead rows, whose number depends on when autovacuum last ran. */
    async storedBytes() {
      await pool.query('vacuum full resumable_bus.events, resumable_bus.idempotency_keys')
      const { rows } = await pool.query(
        "select pg_total_relation_size('resumable_bus.events') + pg_total_relation_size('resumable_bus.idempotency_keys') as bytes",
      )
      return Number(rows[0].bytes)
    },
  }
}

async function openRedis(ringSize) {
  const client = await createClient({ url: process.env.REDIS_URL }).connect()
  const key = `resumable-bus:bench:${randomUUID()}`
  const usedMemory = async () => Number(/used_memory:(\d+)/.exec(await client.info('memory'))[1])
  return {
    bus: await createRedisBus({ client, key, ringSize, ttlMs: 60_000 }),
    /** By the cost of a copy, since `MEMORY USAGE` only estimates consumer groups. */
    async storedBytes() {
      const before = await usedMemory()
      await client.copy(key, `${key}:copy`)
      const bytes = (await usedMemory()) - before
      await client.del(`${key}:copy`)
      return bytes
    },
  }
}
