/**
 * Throughput and latency through PostgreSQL with its default durability, so the results depend on the disk. Every contender has a
 * connection that listens, and a sample lasts until its events have arrived.
 *
 * The bus has a full ring, and deletes an event for each that it stores. The bare table starts with as many rows, and deletes nothing.
 * The Socket.IO adapter stores nothing for messages below 8,000 bytes, so it does not wait for the disk and cannot replay.
 */

import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { createPostgresBus } from '../dist/postgres.js'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { fail, forkCompanion, medianUs } from './harness/tools.mjs'

const bus = { name: 'PostgreSQL bus', kind: 'bus' }
const bare = { name: 'Bare `INSERT` + `NOTIFY`', kind: 'bare' }
const adapter = { name: 'Socket.IO adapter (stores nothing, cannot replay)', kind: 'adapter' }

const USUAL = { ringSize: 8000, textLength: 100 }
const TENFOLD = { ringSize: 80_000, textLength: 1000 }

export default [
  variant('`publish`, one at a time, full ring of 8,000', { measure: publishing, burst: 1, count: 400 }),
  variant('… ring of 80,000, events of 1 KB', { ...TENFOLD, measure: publishing, burst: 1, count: 400 }),
  variant('`publish` in bursts of 100, per event', { measure: publishing, burst: 100, count: 1000 }),
  variant('… bursts of 1,000, ring of 80,000, events of 1 KB', {
    ...TENFOLD,
    measure: publishing,
    burst: 1000,
    count: 1000,
  }),
  variant('Transaction with one row and `publishIn`', { measure: transactions, count: 300 }),
  variant('Latency between processes', { measure: remoteLatency, burst: 1, count: 150 }, [bare, adapter]),
  variant('… bursts of 100, per event', { measure: remoteThroughput, burst: 100, count: 1000 }, [
    bare,
    adapter,
  ]),
]

function variant(title, options, baselines = [bare]) {
  return {
    section: 'PostgreSQL',
    // One round, because every contender needs a new server.
    sampling: { rounds: 1, warmups: 3, samples: 7 },
    options: { ...USUAL, ...options },
    prepare,
    rows: [{ title, unit: 'µs', subject: bus, baselines }],
  }
}

/** As many as the bus opens for queries. */
const CONNECTIONS = 4
/** The log keeps so many events beyond the ring. */
const SPARE_EVENTS = 1000

const KINDS = { bus: openBus, bare: openStatements, adapter: openAdapter }

async function prepare({ kind, measure, ringSize, textLength, burst, count }) {
  const { url } = await startPrivatePostgres()
  const input = { type: 'chunk', data: { text: 'x'.repeat(textLength) } }
  const arrivals = new Arrivals()
  const contender = await KINDS[kind]({ url, ringSize }, ({ type }) => arrivals.add(type))
  await contender.fill?.(input, ringSize + SPARE_EVENTS)
  const startEcho = () =>
    once(
      forkCompanion({ file: import.meta.url, main: echo, options: { kind, url, ringSize, burst } }),
      'message',
    )
  return { sample: await measure({ url, contender, arrivals, startEcho, input, burst, count }) }
}

/** Awaits each burst before the next. */
function publishing({ contender, arrivals, input, burst, count }) {
  return () =>
    usPerEvent(count, async () => {
      const delivered = arrivals.next(input.type, count)
      for (let sent = 0; sent < count; sent += burst) await publishMany(contender, input, burst)
      await delivered
    })
}

async function transactions({ url, contender, arrivals, input, count }) {
  const client = await connect(url)
  await client.query('create table orders (id bigint generated always as identity primary key, item text)')
  return () =>
    usPerEvent(count, async () => {
      const delivered = arrivals.next(input.type, count)
      for (let sent = 0; sent < count; sent++) {
        await client.query('begin')
        await client.query('insert into orders (item) values ($1)', ['book'])
        await contender.publishIn(client, input)
        await client.query('commit')
      }
      await delivered
    })
}

/** Half the median round trip to another process. */
async function remoteLatency(setup) {
  await setup.startEcho()
  return async () => (await medianUs(setup.count, () => roundTrip(setup))) / 2
}

/** Includes one answer for each burst. */
async function remoteThroughput(setup) {
  const { startEcho, burst, count } = setup
  await startEcho()
  return () =>
    usPerEvent(count, async () => {
      for (let sent = 0; sent < count; sent += burst) await roundTrip(setup)
    })
}

function roundTrip({ contender, arrivals, input, burst }) {
  const answered = arrivals.next('answer', 1)
  void publishMany(contender, input, burst)
  return answered
}

/** Answers each complete burst. It counts the events, since only the bus keeps their order. */
export async function echo({ kind, burst, ...options }) {
  let received = 0
  const contender = await KINDS[kind](options, ({ type, data }) => {
    if (type !== 'answer' && ++received % burst === 0) void contender.publish({ type: 'answer', data })
  })
  process.send('ready')
}

function publishMany(contender, input, length) {
  return Promise.all(Array.from({ length }, () => contender.publish(input)))
}

async function usPerEvent(count, run) {
  const start = performance.now()
  await run()
  return ((performance.now() - start) * 1000) / count
}

class Arrivals {
  #awaited

  add(type) {
    if (type === this.#awaited?.type && --this.#awaited.left === 0) this.#awaited.resolve()
  }

  /** Settles after `count` more events of a type. */
  next(type, count) {
    return new Promise((resolve) => {
      this.#awaited = { type, left: count, resolve }
    })
  }
}

async function connect(url) {
  const client = new pg.Client(url)
  await client.connect()
  return client
}

async function openBus({ url, ringSize }, onEvent) {
  const pool = new pg.Pool({ connectionString: url, max: CONNECTIONS })
  const bus = await createPostgresBus({ pool, key: 'bench', ringSize })
  let last = bus.lastEventId

  void (async () => {
    for await (const event of bus.subscribe({ maxQueued: Infinity })) {
      if (event.id !== ++last) fail(`expected ${last}, got ${event.id}`)
      onEvent(event)
    }
  })()

  return {
    publish: (input) => bus.publish(input),
    publishIn: (client, input) => bus.publishIn(client, input),
    async fill(input, count) {
      for (let sent = 0; sent < count; sent += 1000) await publishMany(bus, input, 1000)
      // Otherwise the first sample could count these.
      while (last < count) await sleep(1)
    },
  }
}

const INSERT_AND_NOTIFY =
  "with stored as (insert into events (body) values ($1)) select pg_notify('events', $1)"

/** Trusts every notification, and never reads the table. */
async function openStatements({ url }, onEvent) {
  const pool = new pg.Pool({ connectionString: url, max: CONNECTIONS })
  await pool.query(
    'create table if not exists events (id bigint generated always as identity primary key, body text not null)',
  )
  const listener = await connect(url)
  listener.on('notification', ({ payload }) => onEvent(JSON.parse(payload)))
  await listener.query('listen events')

  const jsonOf = (input) => JSON.stringify({ v: 1, ...input })
  const publishIn = (client, input) => client.query(INSERT_AND_NOTIFY, [jsonOf(input)])
  return {
    publish: (input) => publishIn(pool, input),
    publishIn,
    fill: (input, count) =>
      pool.query('insert into events (body) select $1 from generate_series(1, $2)', [jsonOf(input), count]),
  }
}

/** `serverSideEmit` takes the same path between servers as a broadcast, and needs no clients. */
async function openAdapter({ url }, onEvent) {
  const { Server } = await import('socket.io')
  const { createAdapter } = await import('@socket.io/postgres-adapter')
  const name = `adapter-${process.pid}`
  // The adapter keeps one connection of the pool for listening.
  const pool = new pg.Pool({ connectionString: url, max: CONNECTIONS + 1, application_name: name })
  await pool.query(
    'create table if not exists socket_io_attachments (id bigserial unique, created_at timestamptz default now(), payload bytea)',
  )
  const io = new Server({ adapter: createAdapter(pool, { errorHandler: fail }) })
  io.on('event', onEvent)

  // The adapter does not report when it listens, and earlier messages are lost.
  const listening =
    "select from pg_stat_activity where application_name = $1 and state = 'idle' and query like 'LISTEN %'"
  while ((await pool.query(listening, [name])).rowCount === 0) await sleep(10)
  return { publish: (input) => io.serverSideEmit('event', input) }
}
