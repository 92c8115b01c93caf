/** What `maxAgeMs` and `readHistory` cost on each backend. Every contender on a server starts its own. */

import { createHook } from 'node:async_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import Database from 'libsql'
import pg from 'pg'
import { createClient } from 'redis'
import { EventBus, readHistory } from '../dist/index.js'
import { createPostgresBus } from '../dist/postgres.js'
import { createRedisBus } from '../dist/redis.js'
import { createSqliteBus } from '../dist/sqlite.js'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { startOwnRedis } from './harness/redis-server.mjs'
import { fail, medianUs, PAYLOAD, temporaryDatabase } from './harness/tools.mjs'

const DAY_MS = 86_400_000
const INPUT = { type: 'message', data: PAYLOAD }
const ROOMS = 10_000
const IDLE_MS = 3000
const PAGE_EVENTS = 100
/** A shared-log bus has the newest 1,024 events in memory, so pages before those come from the server. */
const CACHED_EVENTS = 1024

/**
 * `publishes` and `pages` are per sample. `connect` resolves with `open(options)`, and with `requests()` if there is a server.
 * In memory, `publish` differs by a third between processes with the same code, so it needs many rounds.
 */
const BACKENDS = [
  { name: 'memory', connect: connectMemory, publishes: 200_000, pages: 500, rounds: 20 },
  { name: 'SQLite', connect: connectSqlite, publishes: 3000, pages: 500, rounds: 8 },
  { name: 'Redis', connect: connectRedis, publishes: 2000, pages: 100, rounds: 8 },
  { name: 'PostgreSQL', connect: connectPostgres, publishes: 400, pages: 100, rounds: 8 },
]

export default [...BACKENDS.map(publishing), ...BACKENDS.map(paging), ...BACKENDS.map(idling)]

function publishing({ name, connect, publishes, rounds }, index) {
  return {
    section: 'History',
    sampling: { rounds, warmups: 3, samples: 7 },
    options: { connect, count: publishes },
    prepare: preparePublishing,
    rows: [
      {
        title: index === 0 ? `\`publish\` with \`maxAgeMs\`, full ring of 8,000, ${name}` : `… ${name}`,
        unit: 'µs',
        subject: { name: 'With `maxAgeMs`', maxAgeMs: DAY_MS },
        baselines: [{ name: 'Without' }],
      },
    ],
  }
}

function paging({ name, connect, pages }, index) {
  return {
    section: 'History',
    sampling: { rounds: 2, warmups: 3, samples: 7 },
    options: { connect, count: pages },
    prepare: preparePaging,
    rows: [
      {
        title: index === 0 ? `Page of 100 from a log of 80,000 events, ${name}` : `… ${name}`,
        unit: 'µs',
        subject: { name: 'Log of 80,000', ringSize: 80_000 },
        baselines: [{ name: 'Log of 8,000', ringSize: 8000 }],
      },
    ],
  }
}

function idling({ name, connect }, index) {
  const subject = { name, connect }
  const title = index === 0 ? `10,000 idle rooms with \`maxAgeMs\` and an event each, ${name}` : `… ${name}`
  const requests = { title: '… requests in 3 s', unit: 'in all', subject, pick: ({ requests }) => requests }
  return {
    section: 'History',
    sampling: { rounds: 1, warmups: 0, samples: 1 },
    prepare: prepareIdling,
    rows: [
      { title, unit: 'timers', subject, pick: ({ timers }) => timers },
      ...(index > 1 ? [requests] : []),
    ],
  }
}

async function fill(bus, count) {
  for (let sent = 0; sent < count; sent += 1000) {
    await Promise.all(Array.from({ length: 1000 }, () => bus.publish(INPUT)))
  }
}

/** One event at a time. A durable bus would otherwise store many with one write, which hides a cost per write. */
async function preparePublishing({ connect, count, maxAgeMs }) {
  const bus = await (await connect()).open({ key: 'bench', maxAgeMs })
  await fill(bus, 10_000)
  const isInMemory = bus.inheritedId === undefined
  return {
    async sample() {
      const expected = bus.lastEventId + count
      const start = performance.now()
      if (isInMemory) for (let sent = 0; sent < count; sent++) bus.publish(INPUT)
      else for (let sent = 0; sent < count; sent++) await bus.publish(INPUT)
      const elapsed = performance.now() - start
      if (bus.lastEventId !== expected) fail(`expected ${expected} events, got ${bus.lastEventId}`)
      return (elapsed * 1000) / count
    },
  }
}

/** Pages from all over the log. */
async function preparePaging({ connect, count, ringSize }) {
  const bus = await (await connect()).open({ key: 'bench', ringSize, maxAgeMs: DAY_MS })
  await fill(bus, ringSize)
  let pages = 0
  async function readPage() {
    const before = PAGE_EVENTS + 2 + ((pages++ * 7919) % (ringSize - CACHED_EVENTS - PAGE_EVENTS - 2))
    const { events } = await readHistory(bus, { before, limit: PAGE_EVENTS })
    if (events[0].id !== before - PAGE_EVENTS) fail(`the page before ${before} starts with ${events[0].id}`)
  }
  return { sample: () => medianUs(count, readPage) }
}

/** Counts the timers of the whole process, including those of database clients. */
async function prepareIdling({ connect }) {
  const { open, requests = () => 0 } = await connect()
  const timers = new Set()
  const init = (id, type) => type === 'Timeout' && timers.add(id)
  createHook({ init, destroy: (id) => timers.delete(id) }).enable()

  const rooms = []
  async function openRoom(room) {
    const bus = await open({ key: `room:${room}`, maxAgeMs: DAY_MS, timeoutMs: 60_000 })
    await bus.publish(INPUT)
    rooms.push(bus)
  }
  for (let first = 0; first < ROOMS; first += 500) {
    await Promise.all(Array.from({ length: 500 }, (_, offset) => openRoom(first + offset)))
  }
  await sleep(1000)

  return {
    async sample() {
      const before = await requests()
      await sleep(IDLE_MS)
      // Node reports a finished timer one turn later.
      await new Promise(setImmediate)
      const result = { timers: timers.size, requests: (await requests()) - before }
      if (!rooms.every((bus) => bus.stats().ringEvents === 1)) fail('a room has lost its event')
      return result
    },
  }
}

function connectMemory() {
  return { open: ({ key, timeoutMs, ...options }) => new EventBus(options) }
}

function connectSqlite() {
  const database = new Database(temporaryDatabase())
  database.exec('PRAGMA synchronous = NORMAL')
  return { open: (options) => createSqliteBus({ database, ...options }) }
}

async function connectRedis() {
  const url = await startOwnRedis()
  const observer = await createClient({ url }).connect()
  const client = createClient({ url })
  let readings = 0
  return {
    open: (options) => createRedisBus({ client, ...options }),
    async requests() {
      const info = String(await observer.sendCommand(['INFO', 'stats']))
      // Each `INFO` counts itself after its reply.
      return Number(/^total_commands_processed:(\d+)/m.exec(info)[1]) - readings++
    },
  }
}

async function connectPostgres() {
  const { url } = await startPrivatePostgres()
  let queries = 0
  class CountingClient extends pg.Client {
    query(...args) {
      queries++
      return super.query(...args)
    }
  }
  const pool = new pg.Pool({ connectionString: url, Client: CountingClient })
  return { open: (options) => createPostgresBus({ pool, ...options }), requests: () => queries }
}
