/**
 * One unawaited burst. The bare client serializes all events first, and then sends the same batches with one command each: those of a
 * room one after the other, and all rooms at once. The bus also resolves each publish with its event, so the like-for-like baseline
 * adds a promise and a parse for each. All keep the newest 9,000 events of a room.
 */

import { getHeapStatistics } from 'node:v8'
import pg from 'pg'
import { createClient } from 'redis'
import { createPostgresBus } from '../dist/postgres.js'
import { createRedisBus } from '../dist/redis.js'
import { startDelayProxy } from './harness/delay-proxy.mjs'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { startOwnRedis } from './harness/redis-server.mjs'
import { fail, PAYLOAD, retainedMemory } from './harness/tools.mjs'

const BATCH = 500
const RETAINED = 9000

const BACKENDS = [
  { section: 'Redis', start: startOwnRedis, bus: redisBus, bare: bareRedis },
  {
    section: 'PostgreSQL',
    start: async () => (await startPrivatePostgres()).url,
    bus: postgresBus,
    bare: barePostgres,
  },
]

const LOADS = [
  { count: 10_000 },
  { count: 100_000 },
  { count: 100_000, rooms: 500 },
  { count: 10_000, roundTripMs: 70 },
]

export default BACKENDS.flatMap(({ section, start, bus, bare }) =>
  LOADS.map(({ count, rooms = 1, roundTripMs }) => {
    const subject = { name: `${section} bus`, open: bus, publisher: throughBus }
    const baselines = [
      { name: 'Bare client, with a promise and a parse for each event', open: bare, publisher: withPromises },
      { name: 'Bare client, same batches (returns no events)', open: bare, publisher: inBatches },
    ]
    const spread = rooms > 1 ? ` over ${rooms} rooms` : ''
    const title = `Unawaited burst of ${count.toLocaleString('en')} events${spread}${roundTripMs ? `, ${roundTripMs} ms round trip` : ''}`
    return {
      section,
      sampling: { rounds: 1, warmups: 1, samples: 5 },
      execArgv: ['--expose-gc'],
      options: { count, rooms, roundTripMs, startServer: start },
      prepare,
      rows: [
        { title, unit: 'ms', subject, baselines, pick: ({ ms }) => ms },
        {
          title: '… peak heap, with garbage',
          unit: 'MB',
          subject,
          baselines,
          pick: ({ bytes }) => bytes / 1e6,
        },
      ],
    }
  }),
)

async function prepare({ startServer, open, publisher, count, rooms, roundTripMs }) {
  const url = await startServer()
  const openRoom = await open(roundTripMs ? await startDelayProxy(url, roundTripMs) : url)
  const targets = await Promise.all(Array.from({ length: rooms }, (_, n) => openRoom(`burst:${n}`)))
  async function sample() {
    const before = retainedMemory().heapUsed
    let peak = 0
    const measureHeap = () => (peak = Math.max(peak, getHeapStatistics().used_heap_size))
    const timer = setInterval(measureHeap, 5)
    const start = performance.now()
    const stored = Promise.all(targets.map((target) => publisher(target, count / rooms)))
    measureHeap()
    await stored
    const ms = performance.now() - start
    clearInterval(timer)
    return { ms, bytes: peak - before }
  }
  return { sample }
}

async function throughBus(bus, count) {
  const lastId = bus.lastEventId + count
  let last
  for (let n = 0; n < count; n++) last = bus.publish({ type: 'line', data: PAYLOAD })
  if ((await last).id !== lastId) fail('events were lost')
}

async function inBatches(send, count, onStored = () => {}) {
  const lines = Array.from({ length: count }, () => JSON.stringify({ v: 1, type: 'line', data: PAYLOAD }))
  for (let at = 0; at < count; at += BATCH) {
    const batch = lines.slice(at, at + BATCH)
    await send(batch)
    onStored(batch, at)
  }
}

async function withPromises(send, count) {
  const resolvers = []
  let last
  for (let n = 0; n < count; n++) last = new Promise((resolve) => resolvers.push(resolve))
  await inBatches(send, count, (batch, at) => {
    for (const [n, json] of batch.entries()) {
      resolvers[at + n](JSON.parse(json))
      resolvers[at + n] = undefined
    }
  })
  if ((await last).type !== 'line') fail('events were lost')
}

function redisBus(url) {
  const client = createClient({ url })
  return (key) => createRedisBus({ client, key })
}

function postgresBus(url) {
  const pool = new pg.Pool({ connectionString: url })
  return (key) => createPostgresBus({ pool, key })
}

async function bareRedis(url) {
  const client = await createClient({ url }).connect()
  const sha = await client.scriptLoad(`
    for _, json in ipairs(ARGV) do redis.call('XADD', KEYS[1], '*', 'json', json) end
    redis.call('XTRIM', KEYS[1], 'MAXLEN', ${RETAINED})`)
  return (key) => (lines) => client.evalSha(sha, { keys: [key], arguments: lines })
}

async function barePostgres(url) {
  const pool = new pg.Pool({ connectionString: url, max: 3 })
  await pool.query(
    'create table events (key text collate "C", id bigint, body text not null, primary key (key, id))',
  )
  const text = `
    with trimmed as (delete from events where key = $1 and id between $2::bigint - ${RETAINED} and $2::bigint - ${RETAINED - BATCH}),
      stored as (insert into events select $1, $2 + n, body from unnest(string_to_array($3, chr(10))) with ordinality as line (body, n))
    select pg_notify('events', '')`
  return (key) => {
    let lastId = 0
    return (lines) => {
      const values = [key, lastId, lines.join('\n')]
      lastId += lines.length
      return pool.query(text, values)
    }
  }
}
