/** What safety checks cost publishers when PostgreSQL is far away, and how soon they find a change. Each room has one subscriber. */

import { setTimeout } from 'node:timers/promises'
import pg from 'pg'
import { createPostgresBus } from '../dist/postgres.js'
import { startDeferredDelayProxy } from './harness/delay-proxy.mjs'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { quantileOf } from './harness/statistics.mjs'
import { PAYLOAD } from './harness/tools.mjs'

const ROUND_TRIP_MS = 70
const PUBLISHES_PER_SECOND = 10
/** Spread evenly over the order of checks. Changing every room would add a read to every check. */
const CHANGED_ROOMS = 25
/** Lets the backlog of checks build up. Publishing then continues until every changed room has found its event. */
const LEAD_SECONDS = 15

export default [500, 5000].map((count) => {
  const subject = { name: 'with safety checks' }
  const baselines = [{ name: 'without safety checks', checkIntervalMs: Infinity }]
  const load = `${PUBLISHES_PER_SECOND} events/s, ${count.toLocaleString('en')} followed rooms, ${ROUND_TRIP_MS} ms round trip`
  return {
    section: 'PostgreSQL',
    // A median of several samples could hide failures.
    sampling: { rounds: 1, warmups: 0, samples: 1 },
    timeoutMs: 240_000,
    options: { count },
    prepare,
    rows: [
      { title: `Median publish, ${load}`, unit: 'ms', subject, baselines, pick: ({ medianMs }) => medianMs },
      { title: '… failed', unit: 'publishes', subject, baselines, pick: ({ failed }) => failed },
      {
        title: `… until an unannounced event is found, worst of ${CHANGED_ROOMS} rooms`,
        unit: 's',
        subject,
        pick: ({ foundMs }) => foundMs / 1000,
      },
    ],
  }
})

async function prepare({ count, checkIntervalMs, isQuick }) {
  const { url } = await startPrivatePostgres()
  const proxy = await startDeferredDelayProxy(url, ROUND_TRIP_MS)
  const pool = new pg.Pool({ connectionString: proxy.url })
  const rooms = []
  for (let n = 0; n < count; n++) {
    rooms.push(await createPostgresBus({ pool, key: `room:${n}`, checkIntervalMs }))
  }
  const control = await createPostgresBus({ pool, key: 'control', checkIntervalMs: Infinity })
  follow(control, () => {
    throw new Error('A room without safety checks found the event, so it was announced')
  })
  const found = rooms.map((room) => new Promise((resolve) => follow(room, resolve)))
  const changed = Array.from({ length: CHANGED_ROOMS }, (_, n) => (n * count) / CHANGED_ROOMS)
  // A publish would reveal the unannounced event.
  const active = rooms.filter((_, n) => !changed.includes(n))
  await proxy.startDelay()

  async function timeDetection() {
    await setTimeout(isQuick ? 1000 : LEAD_SECONDS * 1000)
    if (checkIntervalMs === Infinity) return undefined
    await publishUnannounced(url, ['control', ...changed.map((n) => `room:${n}`)])
    const start = performance.now()
    await Promise.all(changed.map((n) => found[n]))
    return performance.now() - start
  }

  async function sample() {
    const publishes = []
    const timer = setInterval(
      () => publishes.push(timePublish(active[publishes.length % active.length])),
      1000 / PUBLISHES_PER_SECOND,
    )
    const foundMs = await timeDetection()
    clearInterval(timer)
    const results = await Promise.all(publishes)
    const times = results.map(({ ms }) => ms)
    return { foundMs, medianMs: quantileOf(times, 0.5), failed: results.filter(({ event }) => !event).length }
  }

  return { sample }
}

async function follow(room, onUnannounced) {
  for await (const { type } of room.subscribe()) if (type === 'unannounced') onUnannounced()
}

/** A failed publish counts with the time that it took to fail. */
async function timePublish(room) {
  const start = performance.now()
  const event = await room.publish({ type: 'said', data: PAYLOAD }).catch(() => undefined)
  return { event, ms: performance.now() - start }
}

/** Adds an event to each log, with notifications on a channel that only this transaction sees. */
async function publishUnannounced(url, keys) {
  const client = new pg.Client(url)
  await client.connect()
  await client.query('begin; update resumable_bus.settings set channel = reverse(channel)')
  await client.query("select resumable_bus.publish(key, 'unannounced') from unnest($1::text[]) as key", [
    keys,
  ])
  // The trigger that stores and announces the events defers itself once more when it first runs.
  await client.query('set constraints all immediate; set constraints all immediate')
  await client.query('update resumable_bus.settings set channel = reverse(channel); commit')
  await client.end()
}
