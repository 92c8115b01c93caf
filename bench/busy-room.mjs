/**
 * One room under load that does not wait for deliveries: what a server sustains, how late events arrive, and how long an unrelated
 * request takes meanwhile. `harness/room-load.mjs` generates the load.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import { EventBus } from '../dist/index.js'
import { serveChannels, serveSse, toNodeHandler } from '../dist/node.js'
import { createPostgresBus } from '../dist/postgres.js'
import { createRedisBus } from '../dist/redis.js'
import { createSqliteBus } from '../dist/sqlite.js'
import { sseResponse } from '../dist/web.js'
import { startBun } from './harness/bun-server.mjs'
import { startNchan } from './harness/nchan-server.mjs'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { MANY_USERS, STEP_SECONDS, startLoad, UNPACED } from './harness/room-load.mjs'
import { nodeServer } from './harness/room-server.mjs'
import { peakResidentMb, retainedMemory, temporaryDatabase } from './harness/tools.mjs'

/** Offered events per second. */
const QUIET = 20
const BUSY = 500
const HECTIC = 2000
const RATES = [QUIET, 100, BUSY, HECTIC]
const BACKEND_RATES = [QUIET, BUSY, HECTIC]
const OVERLOAD_SECONDS = 60
const RING_SIZE = 8000

const bus = { name: '`serveSse`', start: nodeServer(inMemory) }
const nchan = { name: 'nchan', start: startNchan }
const bun = { name: 'Bun pub/sub (cannot replay)', start: startBun, protocol: 'ws' }
const peers = [
  bun,
  nchan,
  { name: '`ws` (cannot replay)', start: nodeServer(withWs), protocol: 'ws' },
  { name: 'Socket.IO', start: nodeServer(withSocketIo), protocol: 'socket.io' },
]
const withUser = {
  name: '`serveSse` with `user`',
  start: nodeServer(() => withUsers(new EventBus())),
  rates: BACKEND_RATES,
}
const siblings = [
  withUser,
  { name: '`serveChannels`', start: nodeServer(overChannels), protocol: 'channels', rates: [BUSY] },
  { name: '`sseResponse` in Hono', start: nodeServer(() => inHono(withHonosServer)), rates: [BUSY] },
  {
    name: '`sseResponse` in Hono under `toNodeHandler`',
    start: nodeServer(() => inHono(toNodeHandler)),
    rates: [BUSY],
  },
]
// Users who each wait for their last publish would measure the latency of a commit, and not what the server can carry.
const backends = Object.entries({ SQLite: openSqlite, Redis: openRedis, PostgreSQL: openPostgres }).map(
  ([backend, open]) => ({
    name: `\`serveSse\` with \`user\` on ${backend}`,
    start: nodeServer(async () => withUsers(await open())),
    rates: BACKEND_RATES,
    isPacedOnly: true,
  }),
)

const throughput = { unit: 'events/s', higherIsBetter: true, pick: (steps) => steps[UNPACED].perSecond }
const bystander = { unit: 'ms', pick: (steps) => steps[BUSY].unrelatedMs }
const latencyAt = (rate) => ({ unit: 'ms', pick: (steps) => steps[rate].p99Ms })

// `prepare` warms up under load, which takes less time than a discarded sample.
export default [
  {
    section: 'Busy room',
    sampling: { rounds: 1, warmups: 0, samples: 5 },
    options: { clients: 1000, rates: RATES },
    needsRedis: true,
    prepare,
    rows: [
      ...[
        { title: 'Throughput of a room with 1,000 clients', ...throughput, isHeadline: true },
        ...RATES.map((rate) => ({
          title: `p99 latency, 1,000 clients, ${rate.toLocaleString('en')} events/s offered`,
          ...latencyAt(rate),
          offered: rate,
          isHeadline: rate === BUSY,
        })),
        { title: `An unrelated request at ${BUSY} events/s`, ...bystander },
      ].map((row) => ({ ...row, subject: bus, baselines: peers })),
      {
        title: `p99 latency at ${BUSY} events/s, against that at ${QUIET}`,
        unit: '×',
        subject: bus,
        pick: (steps) => steps[BUSY].p99Ms / steps[QUIET].p99Ms,
      },
      ...siblings.flatMap((subject) =>
        [
          { title: `${subject.name}, 1,000 clients, throughput`, ...throughput },
          { title: `… p99 latency at ${BUSY} events/s`, ...latencyAt(BUSY) },
          { title: '… an unrelated request meanwhile', ...bystander },
        ].map((row) => ({ ...row, subject, baselines: [bus] })),
      ),
      ...backends.flatMap((subject) =>
        [
          {
            title: `${subject.name}, 1,000 clients, delivered of 2,000 offered`,
            ...throughput,
            pick: (steps) => steps[HECTIC].perSecond,
          },
          { title: '… CPU of Node.js per event meanwhile', unit: 'µs', pick: (steps) => steps[HECTIC].cpuUs },
          ...BACKEND_RATES.map((rate) => ({
            title: `… p99 latency at ${rate.toLocaleString('en')} events/s`,
            ...latencyAt(rate),
          })),
        ].map((row) => ({ ...row, subject, baselines: [withUser] })),
      ),
    ],
  },
  {
    section: 'Busy room',
    sampling: { rounds: 1, warmups: 0, samples: 5 },
    options: { clients: 10_000, rates: [] },
    prepare,
    rows: [
      {
        title: 'Throughput of a room with 10,000 clients',
        ...throughput,
        subject: bus,
        baselines: [bun, nchan],
        isHeadline: true,
      },
    ],
  },
  {
    section: 'Busy room',
    sampling: { rounds: 1, warmups: 0, samples: 1 },
    options: { clients: 1000 },
    execArgv: ['--expose-gc'],
    prepare: prepareOverload,
    rows: [
      {
        title: 'A minute of overload, 1,000 clients: heap and buffers after 10 s',
        pick: ({ used }) => used[0],
      },
      { title: '… after 30 s', pick: ({ used }) => used[2] },
      { title: '… after 60 s', pick: ({ used }) => used[5] },
      { title: '… peak resident memory', pick: ({ peak }) => peak },
    ].map((row) => ({ ...row, unit: 'MB', subject: bus })),
  },
]

async function prepare({ start, clients, protocol, rates, isPacedOnly, isQuick }) {
  const { port, cpuUs } = await start({ clients })
  const offer = await startLoad({ port, clients, protocol, pacedUsers: MANY_USERS })
  const seconds = isQuick ? 0.2 : STEP_SECONDS
  if (!isQuick) await offer({ rate: UNPACED, seconds })
  return {
    async sample() {
      const steps = {}
      for (const rate of isPacedOnly ? rates : [...rates, UNPACED]) {
        const before = cpuUs?.()
        const step = await offer({ rate, seconds })
        steps[rate] = { ...step, cpuUs: (cpuUs?.() - before) / step.events }
      }
      return steps
    },
  }
}

async function prepareOverload({ start, clients, isQuick }) {
  const { port } = await start({ clients })
  const offer = await startLoad({ port, clients })
  const seconds = isQuick ? 1 : OVERLOAD_SECONDS
  // A ring that is still filling would look like a leak.
  let published = 0
  while (!isQuick && published < RING_SIZE) published += (await offer({ rate: UNPACED, seconds: 1 })).events

  return {
    async sample() {
      // The extra second keeps the last reading under load.
      const finished = offer({ rate: UNPACED, seconds: seconds + 1 })
      const readings = [1, 2, 3, 4, 5, 6].map(async (sixths) => {
        await sleep((seconds * 1000 * sixths) / 6)
        const { heapUsed, external } = retainedMemory()
        return (heapUsed + external) / 1e6
      })
      await finished
      return { used: await Promise.all(readings), peak: peakResidentMb() }
    },
  }
}

function roomOf(bus, subscribe = (req, res) => serveSse(bus, req, res)) {
  return { subscribe, publish: (event) => bus.publish(event) }
}

function inMemory({ clients }) {
  return roomOf(new EventBus({ maxSubscribers: clients }))
}

function withUsers(bus) {
  let users = 0
  // `long-room.mjs` times the handovers, which come within a minute by default.
  return roomOf(bus, (req, res) => serveSse(bus, req, res, { user: ++users, maxDurationMs: 3_600_000 }))
}

function overChannels() {
  const bus = new EventBus()
  return roomOf(bus, (req, res) => serveChannels(() => ({ bus }), req, res))
}

async function inHono(adapt) {
  const { Hono } = await import('hono')
  const bus = new EventBus()
  const app = new Hono().get('/', (context) => sseResponse(bus, context.req.raw))
  return roomOf(bus, await adapt(app.fetch))
}

async function withHonosServer(fetch) {
  return (await import('@hono/node-server')).getRequestListener(fetch)
}

function openSqlite() {
  return createSqliteBus({ file: temporaryDatabase(), key: 'room' })
}

async function openRedis() {
  const { createClient } = await import('redis')
  return createRedisBus({ client: createClient({ url: process.env.REDIS_URL }), key: 'bench:busy-room' })
}

async function openPostgres() {
  const { Pool } = await import('pg')
  const { url } = await startPrivatePostgres()
  // The connections stay warm while the other contenders are sampled.
  const pool = new Pool({ connectionString: url, idleTimeoutMillis: 0 })
  return createPostgresBus({ pool, key: 'room' })
}

async function withWs({ server }) {
  const { WebSocketServer } = await import('ws')
  const { clients } = new WebSocketServer({ server })
  return {
    publish(event) {
      const message = Buffer.from(JSON.stringify(event))
      for (const client of clients) client.send(message, { binary: false })
    },
  }
}

async function withSocketIo({ server }) {
  const { Server } = await import('socket.io')
  // Recovery is its equivalent of replay. The raw clients do not respond to pings.
  const io = new Server(server, { serveClient: false, connectionStateRecovery: {}, pingInterval: 3_600_000 })
  return { publish: ({ type, data }) => io.emit(type, data) }
}
