/**
 * One unawaited burst. The bare client serializes all events first, and then sends the same batches one after the other, with one
 * command each. It assigns no IDs and delivers nothing, while the bus resolves each publish with its event. Both keep the newest 9,000 events.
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

const LOADS = [{ count: 10_000 }, { count: 100_000 }, { count: 10_000, roundTripMs: 70 }]

export default BACKENDS.flatMap(({ section, start, bus, bare }) =>
  LOADS.map(({ count, roundTripMs }) => {
    const subject = { name: `${section} bus`, open: bus }
    const baselines = [{ name: 'Bare client, same batches (returns no events)', open: bare }]
    const title = `Unawaited burst of ${count.toLocaleString('en')} events${roundTripMs ? `, ${roundTripMs} ms round trip` : ''}`
    return {
      section,
      sampling: { rounds: 1, warmups: 1, samples: 3 },
      execArgv: ['--expose-gc'],
      options: { count, roundTripMs, startServer: start },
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

async function prepare({ startServer, open, count, roundTripMs }) {
  const url = await startServer()
  const publishAll = await open(roundTripMs ? await startDelayProxy(url, roundTripMs) : url)
  async function sample() {
    const before = retainedMemory().heapUsed
    let peak = 0
    const measureHeap = () => (peak = Math.max(peak, getHeapStatistics().used_heap_size))
    const timer = setInterval(measureHeap, 5)
    const start = performance.now()
    const stored = publishAll(count)
    measureHeap()
    await stored
    const ms = performance.now() - start
    clearInterval(timer)
    return { ms, bytes: peak - before }
  }
  return { sample }
}

function through(bus) {
  return async (count) => {
    const lastId = bus.lastEventId + count
    let last
    for (let n = 0; n < count; n++) last = bus.publish({ type: 'line', data: PAYLOAD })
    if ((await last).id !== lastId) fail('events were lost')
  }
}

function inBatches(send) {
  return async (count) => {
    const lines = Array.from({ length: count }, () => JSON.stringify({ v: 1, type: 'line', data: PAYLOAD }))
    for (let at = 0; at < count; at += BATCH) await send(lines.slice(at, at + BATCH))
  }
}

async function redisBus(url) {
  return through(await createRedisBus({ client: createClient({ url }), key: 'burst' }))
}

async function postgresBus(url) {
  const pool = new pg.Pool({ connectionString: url })
  return through(await createPostgresBus({ pool, key: 'burst' }))
}

async function bareRedis(url) {
  const client = await createClient({ url }).connect()
  const sha = await client.scriptLoad(`
    for _, json in ipairs(ARGV) do redis.call('XADD', KEYS[1], '*', 'json', json) end
    redis.call('XTRIM', KEYS[1], 'MAXLEN', ${RETAINED})`)
  return inBatches((lines) => client.evalSha(sha, { keys: ['burst'], arguments: lines }))
}

async function barePostgres(url) {
  const client = new pg.Client(url)
  await client.connect()
  await client.query(
    'create table events (id bigint generated always as identity primary key, body text not null)',
  )
  const text = `
    with trimmed as (delete from events where id between $2::bigint - ${BATCH} and $2::bigint),
      stored as (insert into events (body) select unnest(string_to_array($1, chr(10))))
    select pg_notify('events', '')`
  let lastId = 0
  return inBatches((lines) => {
    lastId += lines.length
    return client.query(text, [lines.join('\n'), lastId - RETAINED])
  })
}
