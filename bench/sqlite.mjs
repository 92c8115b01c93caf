/**
 * A SQLite bus with a full ring, beside plainjob, a job queue on SQLite, and release d1d3d845, which had the file to itself and
 * confirmed events before their commit. All use WAL and `synchronous = NORMAL`. Measures CPU time, because other programs share the disk.
 */

import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath, pathToFileURL } from 'node:url'
import Database from 'better-sqlite3'
import { better, defineQueue, defineWorker } from 'plainjob'
import { createSqliteBus } from '../dist/sqlite.js'
import { forkCompanion, PAYLOAD, temporaryDatabase } from './harness/tools.mjs'

const RELEASE = new URL('../test/compatibility/fixtures/d1d3d845/package.tar.gz', import.meta.url)
const INPUT = { type: 'tick', data: PAYLOAD }
const SILENT = { error() {}, warn() {}, info() {}, debug() {} }
const ROOMS = 1000
const QUIET_MS = 5000

const bus = { name: 'SQLite bus', load: async () => createSqliteBus }
const onDatabase = { ...bus, sharesDatabase: true }
const release = { name: 'd1d3d845', load: loadRelease }
const releaseOnDatabase = { ...release, sharesDatabase: true }
const plainjob = { name: 'plainjob' }

export default [
  publishing('An awaited `publish`, CPU', { burst: 1, count: 10_000 }),
  publishing('Bursts of 16, CPU per event', { burst: 16, count: 32_000 }),
  publishing('Bursts of 1,000, CPU per event', { burst: 1000, count: 50_000 }),
  {
    sampling: { rounds: 2, warmups: 2, samples: 7 },
    prepare: prepareOwnWrites,
    rows: [
      {
        title: 'An insert of your own and an awaited `publish` on that connection, CPU',
        unit: 'µs',
        subject: onDatabase,
        baselines: [releaseOnDatabase],
      },
    ],
  },
  opening('Opening 8,000 events, CPU'),
  opening('… 200,000 events', { ringSize: 200_000 }),
  opening('… 8,000 events of 10 KB', { input: { ...INPUT, data: 'text '.repeat(2000) } }),
  {
    sampling: { rounds: 1, warmups: 1, samples: 5 },
    prepare: prepareLatency,
    rows: [
      {
        title: 'Median latency to a reader in another process',
        unit: 'ms',
        subject: { ...bus, count: 200 },
        // Its worker polls once a second by default.
        baselines: [{ ...plainjob, count: 40 }],
      },
    ],
  },
  {
    sampling: { rounds: 1, warmups: 3, samples: 5 },
    prepare: prepareQuietRooms,
    rows: [
      {
        title: '1,000 quiet rooms with a reader each, share of a core',
        unit: '%',
        subject: bus,
        baselines: [release],
      },
    ],
  },
].map((variant) => ({ section: 'SQLite', ...variant }))

function publishing(title, options) {
  return {
    sampling: { rounds: 2, warmups: 2, samples: 7 },
    options,
    async prepare({ burst, count, ...contender }) {
      const publish = await openPublisher(temporaryDatabase(), contender)
      const run = async () => {
        for (let left = count; left > 0; left -= burst) await publish(burst)
      }
      return { sample: async () => (await cpuTimeOf(run)) / count }
    },
    rows: [
      { title, unit: 'µs', subject: bus, baselines: [plainjob, release] },
      {
        title: '… on your `better-sqlite3` connection',
        unit: 'µs',
        subject: onDatabase,
        baselines: [plainjob, releaseOnDatabase],
      },
    ],
  }
}

/** Returns a function that publishes a number of events in one turn. */
async function openPublisher(file, { load, sharesDatabase }, input = () => INPUT) {
  if (!load) {
    const queue = openQueue(file)
    return (count) =>
      count === 1 ? queue.add('tick', input().data) : queue.addMany('tick', Array(count).fill(input().data))
  }
  const create = await load()
  const opened = create({ key: 'bus', ...(sharesDatabase ? { database: new Database(file) } : { file }) })
  return (count) => {
    for (let left = count; left > 1; left--) opened.publish(input())
    return opened.publish(input())
  }
}

/** After each write of the app, the bus has to check that its own tables are unchanged. */
async function prepareOwnWrites({ load }) {
  const count = 3000
  const database = new Database(temporaryDatabase()).exec('create table messages (text)')
  const insert = database.prepare('insert into messages values (?)')
  const opened = (await load())({ database, key: 'bus' })
  async function run() {
    for (let left = count; left > 0; left--) {
      insert.run('hello')
      await opened.publish(INPUT)
    }
  }
  return { sample: async () => (await cpuTimeOf(run)) / count }
}

function opening(title, { ringSize = 8000, input = INPUT } = {}) {
  return {
    sampling: { rounds: 2, warmups: 2, samples: 7 },
    async prepare({ load }) {
      const create = await load()
      const options = { file: temporaryDatabase(), key: 'bus', ringSize }
      let opened = create(options)
      for (let left = ringSize + 1000; left > 0; left -= 16)
        await Promise.all(Array.from({ length: 16 }, () => opened.publish(input)))
      return {
        async sample() {
          await opened.close()
          return (await cpuTimeOf(() => (opened = create(options)))) / 1000
        },
      }
    },
    rows: [{ title, unit: 'ms', subject: bus, baselines: [release] }],
  }
}

async function prepareLatency({ count, ...contender }) {
  const file = temporaryDatabase()
  const publish = await openPublisher(file, contender, () => ({ type: 'tick', data: clock() }))
  const reader = forkCompanion({
    file: import.meta.url,
    main: runReader,
    options: { file, isBus: Boolean(contender.load) },
  })
  await once(reader, 'message')
  return {
    async sample() {
      const latencies = []
      const received = new Promise((resolve) =>
        reader.on('message', (ms) => latencies.push(ms) === count && resolve()),
      )
      // Each sample lasts two seconds, so the events fall all over a poll's period.
      for (let n = 0; n < count; n++) await Promise.all([publish(1), sleep(2000 / count)])
      await received
      reader.removeAllListeners('message')
      return latencies.sort((a, b) => a - b)[count >> 1]
    },
  }
}

export async function runReader({ file, isBus }) {
  const report = (sentAt) => void process.send(clock() - sentAt)
  const subscription = isBus && createSqliteBus({ file, key: 'bus' }).subscribe()
  if (!isBus)
    void defineWorker('tick', ({ data }) => report(Number(data)), {
      queue: openQueue(file),
      logger: SILENT,
    }).start()
  process.send('ready')
  for await (const { data } of subscription || []) report(data)
}

async function prepareQuietRooms({ load }) {
  const create = await load()
  const file = temporaryDatabase()
  const rooms = Array.from({ length: ROOMS }, (_, n) => create({ file, key: `room:${n}` }))
  await Promise.all(rooms.map((room) => room.publish(INPUT)))
  for (const room of rooms) void room.subscribe().next()
  return { rooms, sample: async () => (await cpuTimeOf(() => sleep(QUIET_MS))) / (10 * QUIET_MS) }
}

function openQueue(file) {
  return defineQueue({ connection: better(new Database(file)), logger: SILENT })
}

async function loadRelease() {
  const folder = dirname(temporaryDatabase())
  execFileSync('tar', ['-xzf', fileURLToPath(RELEASE), '-C', folder])
  return (await import(pathToFileURL(join(folder, 'dist/sqlite.js')))).createSqliteBus
}

/** In milliseconds, and the same in every process. */
function clock() {
  return Number(process.hrtime.bigint()) / 1e6
}

/** In microseconds. */
async function cpuTimeOf(task) {
  const before = process.cpuUsage()
  await task()
  const { user, system } = process.cpuUsage(before)
  return user + system
}
