/**
 * A fresh process after a deploy. Users with a bus each resume over SSE, and each has missed three small events. Or rooms start at once,
 * each with a stored state.
 */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, get } from 'node:http'
import pg from 'pg'
import { createClient } from 'redis'
import { BusRegistry } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { createPostgresBus } from '../dist/postgres.js'
import { createRedisBus } from '../dist/redis.js'
import { createProjection } from '../dist/state.js'
import { startDelayProxy } from './harness/delay-proxy.mjs'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { startOwnRedis } from './harness/redis-server.mjs'
import { forkCompanion } from './harness/tools.mjs'

const HOST = '127.0.0.1'
const SEEN_ID = 1
const MISSED_IDS = [2, 3, 4]

const BACKENDS = {
  Redis: {
    start: startOwnRedis,
    connect: connectRedis,
    bareName: 'Bare `XRANGE`',
    bareLoadName: 'Bare `HGET`',
  },
  PostgreSQL: {
    start: async () => (await startPrivatePostgres()).url,
    connect: connectPostgres,
    bareName: 'Bare `select` on 10 connections',
    bareLoadName: 'Bare `select` on 10 connections',
  },
}

const SCENES = [
  { users: 1000, roundTripMs: 2 },
  { users: 1000, roundTripMs: 20 },
  { users: 10_000, roundTripMs: 20 },
]

const STATE_SCENES = [
  { rooms: 2000, stateBytes: 500, roundTripMs: 70 },
  { rooms: 20_000, stateBytes: 500, roundTripMs: 2 },
  { rooms: 500, stateBytes: 100_000, roundTripMs: 20 },
]

const resumes = Object.entries(BACKENDS).flatMap(([backend, { bareName }]) =>
  SCENES.map(({ users, roundTripMs }) => ({
    section: backend,
    // A process is fresh only once.
    sampling: { rounds: 5, warmups: 0, samples: 1 },
    options: { backend, users, roundTripMs },
    prepare,
    rows: [
      {
        title: `${users.toLocaleString('en')} users with a bus each catch up after a deploy, ${roundTripMs} ms round trip`,
        unit: 's',
        subject: { name: 'buses', serve: withBuses },
        baselines: [{ name: `${bareName} (no live events)`, serve: withBareClient }],
      },
    ],
  })),
)

const starts = Object.entries(BACKENDS).flatMap(([backend, { bareLoadName }]) =>
  STATE_SCENES.map(({ rooms, stateBytes, roundTripMs }) => ({
    section: backend,
    sampling: { rounds: 5, warmups: 0, samples: 1 },
    options: { backend, rooms, stateBytes, roundTripMs },
    prepare: prepareStates,
    rows: [
      {
        title: `${rooms.toLocaleString('en')} rooms start with a stored state of ${stateBytes.toLocaleString('en')} bytes each, ${roundTripMs} ms round trip`,
        unit: 's',
        subject: { name: 'buses', loaderOf: withProjections },
        baselines: [{ name: `${bareLoadName} (no live events)`, loaderOf: ({ load }) => load }],
      },
    ],
  })),
)

export default [...resumes, ...starts]

async function prepare({ backend, users, roundTripMs, serve, isQuick }) {
  const { start, connect } = BACKENDS[backend]
  const url = await start()
  const options = { backend, url, users: isQuick ? users / 10 : users }
  const pages = forkCompanion({ file: import.meta.url, main: runPages, options })
  await once(pages, 'message')
  const server = createServer(await serve(await connect(await startDelayProxy(url, roundTripMs))))
  await once(server.listen({ host: HOST, port: 0, backlog: users }), 'listening')
  return {
    async sample() {
      pages.send(server.address().port)
      return (await once(pages, 'message'))[0]
    },
  }
}

async function withBuses({ open }) {
  const rooms = new BusRegistry({ create: open, maxBuses: Infinity, maxTotalBytes: 64 * 2 ** 20 })
  await rooms.get('keeps the connections')
  return async (req, res) => serveSse(await rooms.get(req.url), req, res)
}

async function withBareClient({ read }) {
  await read('connects')
  return async (req, res) => {
    const events = await read(req.url)
    res.write(`${events.map((json) => `data: ${json}\n\n`).join('')}data: replay_complete\n\n`)
  }
}

async function prepareStates({ backend, rooms, stateBytes, roundTripMs, loaderOf, isQuick }) {
  const { start, connect } = BACKENDS[backend]
  const url = await start()
  // The first room only opens the connections.
  const [first, ...keys] = Array.from({ length: (isQuick ? rooms / 10 : rooms) + 1 }, (_, n) => `room:${n}`)
  const options = { backend, url, rooms: keys.length + 1, stateBytes }
  await once(forkCompanion({ file: import.meta.url, main: storeStates, options }), 'message')
  const load = loaderOf(await connect(await startDelayProxy(url, roundTripMs)))
  await load(first)
  return {
    async sample() {
      const start = performance.now()
      await Promise.all(keys.map(async (key) => assert.equal(await load(key), stateOf(key, stateBytes))))
      return (performance.now() - start) / 1000
    },
  }
}

const stateOf = (key, bytes) => `<${key}>`.padEnd(bytes, 'x')

function withProjections({ open }) {
  const create = (key) => open(key, { ringSize: 5000 })
  const rooms = new BusRegistry({ create, maxBuses: Infinity, maxTotalBytes: 64 * 2 ** 20 })
  return async (key) => {
    const board = createProjection(await rooms.get(key), {
      initial: '',
      reduce: () => 'replayed',
      storeAs: 'board',
    })
    await board.ready
    return board.value
  }
}

/** Stores an event and a state in each room, as the process before the deploy did. */
export async function storeStates({ backend, url, rooms, stateBytes }) {
  const { open } = await BACKENDS[backend].connect(url)
  async function store(key) {
    const bus = await open(key, { ringSize: 5000 })
    const { id } = await bus.publish({ type: 'said' })
    const load = () => ({ data: stateOf(key, stateBytes), lastEventId: id })
    await createProjection(bus, { initial: '', reduce: (state) => state, storeAs: 'board', load }).ready
    await bus.close()
  }
  for (let at = 0; at < rooms; at += 100)
    await Promise.all(Array.from({ length: Math.min(100, rooms - at) }, (_, n) => store(`room:${at + n}`)))
  process.send('stored')
}

async function connectRedis(url) {
  const client = await createClient({ url })
    .on('error', () => {})
    .connect()
  return {
    open: (key, options) => createRedisBus({ client, key, ...options }),
    load: async (key) => JSON.parse(await client.hGet(`${key}:states`, 'state:board')),
    read: async (key) =>
      (await client.xRange(key, `(0-${SEEN_ID}`, '+')).map(({ message }) => Object.values(message)),
  }
}

function connectPostgres(connectionString) {
  const pool = new pg.Pool({ connectionString })
  const sql = 'select body from resumable_bus.events where key = $1 and id > $2 order by id'
  const loadSql = "select body from resumable_bus.states where key = $1 and name = 'board'"
  return {
    open: (key, options) => createPostgresBus({ pool, key, ...options }),
    load: async (key) => JSON.parse((await pool.query(loadSql, [key])).rows[0].body),
    read: async (key) => (await pool.query(sql, [key, SEEN_ID])).rows.map(({ body }) => body),
  }
}

/** Stores the events, as the process before the deploy did. When it is sent a port, all pages resume there. */
export async function runPages({ backend, url, users }) {
  const { open } = await BACKENDS[backend].connect(url)
  const pages = []
  while (pages.length < users) {
    const paths = Array.from({ length: 100 }, (_, n) => `/user/${pages.length + n}`)
    pages.push(...(await Promise.all(paths.map((path) => fill(open, path)))))
  }
  process.send('filled')
  const [port] = await once(process, 'message')
  const start = performance.now()
  await Promise.all(pages.map((page) => resume(port, page)))
  process.send((performance.now() - start) / 1000)
}

async function fill(open, path) {
  const bus = await open(path)
  const say = (id) => bus.publish({ type: 'said', data: `<${path} ${id}>`.padEnd(100, 'x') })
  await Promise.all([SEEN_ID, ...MISSED_IDS].map(say))
  await bus.close()
  return { path, headers: { 'last-event-id': `${bus.epoch}:${SEEN_ID}` } }
}

async function resume(port, page) {
  const [response] = await once(get({ host: HOST, port, agent: false, ...page }), 'response')
  let text = ''
  for await (const chunk of response.iterator({ destroyOnReturn: false })) {
    text += chunk
    if (text.includes('replay_complete')) break
  }
  assert.deepEqual(
    text.match(/<.+?>/g),
    MISSED_IDS.map((id) => `<${page.path} ${id}>`),
  )
}
