/** After a deploy, users with a bus each resume over SSE on a fresh process. Each has missed three small events. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, get } from 'node:http'
import pg from 'pg'
import { createClient } from 'redis'
import { BusRegistry } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { createPostgresBus } from '../dist/postgres.js'
import { createRedisBus } from '../dist/redis.js'
import { startDelayProxy } from './harness/delay-proxy.mjs'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { startOwnRedis } from './harness/redis-server.mjs'
import { forkCompanion } from './harness/tools.mjs'

const HOST = '127.0.0.1'
const SEEN_ID = 1
const MISSED_IDS = [2, 3, 4]

const BACKENDS = {
  Redis: { start: startOwnRedis, connect: connectRedis, bareName: 'Bare `XRANGE`' },
  PostgreSQL: {
    start: async () => (await startPrivatePostgres()).url,
    connect: connectPostgres,
    bareName: 'Bare `select` on 10 connections',
  },
}

const SCENES = [
  { users: 1000, roundTripMs: 2 },
  { users: 1000, roundTripMs: 20 },
  { users: 10_000, roundTripMs: 20 },
]

export default Object.entries(BACKENDS).flatMap(([backend, { bareName }]) =>
  SCENES.map(({ users, roundTripMs }) => ({
    section: backend,
    // A process is fresh only once.
    sampling: { rounds: users > 1000 ? 1 : 3, warmups: 0, samples: 1 },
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

async function connectRedis(url) {
  const client = await createClient({ url })
    .on('error', () => {})
    .connect()
  return {
    open: (key) => createRedisBus({ client, key }),
    read: async (key) =>
      (await client.xRange(key, `(0-${SEEN_ID}`, '+')).map(({ message }) => Object.values(message)),
  }
}

function connectPostgres(connectionString) {
  const pool = new pg.Pool({ connectionString })
  const sql = 'select body from resumable_bus.events where key = $1 and id > $2 order by id'
  return {
    open: (key) => createPostgresBus({ pool, key }),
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
