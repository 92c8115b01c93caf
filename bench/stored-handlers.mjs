/**
 * Handlers with `storeAs`: how fast one works off a backlog, beside job queues, and how long a publish waits while 2,000 start.
 *
 * The calls do nothing, so the figures are the cost of the bookkeeping. The backlog exceeds the ring, so it begins with held events.
 * Every contender starts its own server, even if `REDIS_URL` is set. PostgreSQL waits for the disk, and Redis has no persistence.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { createClient } from 'redis'
import { createPostgresBus } from '../dist/postgres.js'
import { createRedisBus } from '../dist/redis.js'
import { handleEvents } from '../dist/router.js'
import { createSqliteBus } from '../dist/sqlite.js'
import { startDeferredDelayProxy } from './harness/delay-proxy.mjs'
import { openBullMq, openPgBoss, openStoredHandler } from './harness/job-queues.mjs'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { startOwnRedis } from './harness/redis-server.mjs'
import { fail, PAYLOAD, temporaryDatabase } from './harness/tools.mjs'

const CONCURRENCIES = [1, 8, 64]
const BACKLOG = 12_000
const JOBS_PER_ADD = 1000
const WINDOW_MS = 250
const ROUND_TRIP_MS = 1
const HANDLERS = 2000
const PUBLISH_PAUSE_MS = 10

const POSTGRES = {
  name: 'PostgreSQL',
  start: async () => (await startPrivatePostgres()).url,
  connect(url) {
    const pool = new pg.Pool({ connectionString: url })
    return (key) => createPostgresBus({ pool, key })
  },
  meter: countQueries,
  // Autovacuum would take a minute, and until then the queues would get plans for empty tables.
  async afterFill(url) {
    const client = new pg.Client(url)
    await client.connect()
    await client.query('analyze')
    await client.end()
  },
}
const REDIS = {
  name: 'Redis',
  start: startOwnRedis,
  connect(url) {
    const client = createClient({ url })
    return (key) => createRedisBus({ client, key })
  },
  meter: countScripts,
}
const SQLITE = {
  name: 'SQLite',
  start: temporaryDatabase,
  connect: (file) => (key) => createSqliteBus({ file, key }),
}

const handler = { name: 'Stored handler', open: openStoredHandler }
const bullMq = { name: 'BullMQ', open: openBullMq }
const bullMqRemoving = {
  name: 'BullMQ with `removeOnComplete`',
  open: openBullMq,
  jobOptions: { removeOnComplete: true },
}
const pgBoss = {
  name: 'pg-boss (polls every 2 s)',
  open: openPgBoss,
  optionsFor: (localConcurrency) => ({ localConcurrency }),
  isPolling: true,
}
const pgBossBursting = {
  name: 'pg-boss with `burstWhenBatchFull`',
  open: openPgBoss,
  optionsFor: (localConcurrency) => ({ localConcurrency, burstWhenBatchFull: true }),
}
const pgBossBatching = {
  name: 'pg-boss, one batch of that size',
  open: openPgBoss,
  optionsFor: (batchSize) => ({ batchSize, burstWhenBatchFull: true }),
}
const pgBossBulk = {
  name: 'pg-boss, batches of 100 for each worker (a crash repeats them all)',
  open: openPgBoss,
  optionsFor: (localConcurrency) => ({ localConcurrency, batchSize: 100, burstWhenBatchFull: true }),
  jobsPerCall: 100,
}

export default [
  backlog(POSTGRES, [pgBoss, pgBossBursting, pgBossBatching, pgBossBulk, bullMq]),
  backlog(POSTGRES, [pgBossBursting, bullMq], ROUND_TRIP_MS),
  backlog(REDIS, [bullMq, bullMqRemoving]),
  backlog(REDIS, [bullMq], ROUND_TRIP_MS),
  backlog(SQLITE, []),
  starting(POSTGRES),
  starting(REDIS),
]

function backlog(backend, baselines, delayMs = 0) {
  const place = delayMs > 0 ? `${backend.name}, ${delayMs} ms away` : backend.name
  const rowsOf = (title, field, presentation) =>
    CONCURRENCIES.map((concurrency, index) => ({
      title: index === 0 ? `${title}, \`concurrency\` ${concurrency}` : `… ${concurrency}`,
      subject: handler,
      baselines,
      pick: (results) => results[index][field],
      ...presentation,
    }))
  const rates = rowsOf(`Backlog on ${place}`, 'rate', { unit: 'events/s', higherIsBetter: true })
  const requests = rowsOf(`Requests to ${place}`, 'requests', {
    unit: 'per event',
    // Starting and stopping would outweigh the few jobs of a polling worker.
    baselines: baselines.filter(({ isPolling }) => !isPolling),
  })
  return {
    section: 'Stored handlers',
    // One round, because every contender needs a new server. `prepare` warms up.
    sampling: { rounds: 1, warmups: 0, samples: 5 },
    options: { backend, delayMs },
    prepare: prepareBacklog,
    rows: backend.meter && delayMs === 0 ? [...rates, ...requests] : rates,
  }
}

function starting(backend) {
  const inRooms = { name: 'In rooms', logCount: HANDLERS }
  const onOneLog = { name: 'On one log', logCount: 1 }
  const rowsOf = (subject, place) =>
    [
      [`Longest publish on ${backend.name} while 2,000 new handlers start ${place}`, 'first', 'longestMs'],
      ['… until each has handled an event', 'first', 'totalMs'],
      ['… longest publish while they restart', 'again', 'longestMs'],
    ].map(([title, start, field]) => ({ title, unit: 'ms', subject, pick: (sample) => sample[start][field] }))
  return {
    section: 'Stored handlers',
    // No warm-up, since handlers start in a new process.
    sampling: { rounds: 1, warmups: 0, samples: 5 },
    options: { backend },
    prepare: prepareStarts,
    rows: [...rowsOf(inRooms, 'in as many rooms'), ...rowsOf(onOneLog, 'on that log')],
  }
}

async function prepareBacklog({ backend, delayMs, open, isPolling, isQuick, jobsPerCall = 1, ...options }) {
  const url = await backend.start()
  const proxy = delayMs > 0 ? await startDeferredDelayProxy(url, delayMs) : undefined
  const countRequests = (await backend.meter?.(url)) ?? (() => 0)
  const queue = await open({ ...options, backend, url: proxy?.url ?? url })
  const waiting = new Set()
  let added = 0

  async function refill() {
    while (waiting.size < BACKLOG) {
      const length = Math.min(JOBS_PER_ADD, BACKLOG - waiting.size)
      const jobs = Array.from({ length }, () => ({ ...PAYLOAD, n: ++added }))
      for (const { n } of jobs) waiting.add(n)
      await queue.add(jobs)
    }
  }

  async function workOff(concurrency) {
    await refill()
    const requestsBefore = await countRequests()
    // A whole wave of 64 large batches would be half of the backlog.
    const meter = rateMeter(Math.min(concurrency * jobsPerCall, JOBS_PER_ADD))
    const stop = await queue.work(concurrency, ({ n }) => {
      if (!waiting.delete(n)) fail(`job ${n} was repeated`)
      meter.count()
    })
    const rate = await meter.rate
    await stop()
    return { rate, requests: ((await countRequests()) - requestsBefore) / (BACKLOG - waiting.size) }
  }

  async function sample() {
    const results = []
    for (const concurrency of CONCURRENCIES) results.push(await workOff(concurrency))
    return results
  }

  await refill()
  await backend.afterFill?.(url)
  if (!isPolling && !isQuick) await sample()
  await proxy?.startDelay()
  return { sample }
}

/** Jobs arrive in waves, so it times whole ones. The first is left out, since it includes connecting. */
function rateMeter(waveSize) {
  const { promise: rate, resolve } = Promise.withResolvers()
  let jobs = 0
  let start
  function count() {
    if (++jobs % waveSize !== 0) return
    start ??= performance.now()
    const ms = performance.now() - start
    if (ms >= WINDOW_MS || jobs + waveSize > BACKLOG) resolve(((jobs - waveSize) * 1000) / ms)
  }
  return { rate, count }
}

/** Covers every pool of this process. */
function countQueries() {
  const { query } = pg.Client.prototype
  let queries = 0
  pg.Client.prototype.query = function (...args) {
    queries++
    return query.apply(this, args)
  }
  return () => queries
}

/** Both contenders do their work in scripts. The server's total would include the commands within those. */
async function countScripts(url) {
  const server = await createClient({ url }).connect()
  return async () => {
    const info = String(await server.sendCommand(['INFO', 'commandstats']))
    return info.matchAll(/^cmdstat_eval\w*:calls=(\d+)/gm).reduce((sum, [, calls]) => sum + Number(calls), 0)
  }
}

async function prepareStarts({ backend, logCount }) {
  const createBus = backend.connect(await backend.start())
  let opened = 0
  return {
    async sample() {
      const buses = await Promise.all(Array.from({ length: logCount }, () => createBus(`room:${opened++}`)))
      const first = await startHandlers(buses)
      const again = await startHandlers(buses)
      await Promise.all(buses.map((bus) => bus.close()))
      return { first, again }
    },
  }
}

/** Each handler finds one event waiting. Meanwhile, the same process publishes events that none of them matches. */
async function startHandlers(buses) {
  await Promise.all(buses.map((bus) => bus.publish({ type: 'job', data: PAYLOAD })))
  let left = HANDLERS
  let totalMs
  const start = performance.now()
  const handlers = Array.from({ length: HANDLERS }, (_, n) =>
    handleEvents(
      buses[n % buses.length],
      { type: 'job', storeAs: `handler-${n}`, lastEventId: 0, onError: fail, onGap: fail },
      () => {
        if (--left === 0) totalMs = performance.now() - start
      },
    ),
  )

  let longestMs = 0
  // Counts from when a publish was due, so that a blocked event loop counts too.
  let dueAt = start
  while (left > 0) {
    await buses[0].publish({ type: 'chunk', data: PAYLOAD })
    longestMs = Math.max(longestMs, performance.now() - dueAt)
    dueAt = performance.now() + PUBLISH_PAUSE_MS
    await sleep(PUBLISH_PAUSE_MS)
  }
  await Promise.all(handlers.map(({ close }) => close()))
  if (left < 0) fail(`${-left} calls were repeated`)
  return { longestMs, totalMs }
}
