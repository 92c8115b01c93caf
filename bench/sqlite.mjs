/** Publishes to a SQLite bus with a full ring, and reopens it. Measures CPU time, because other programs share the disk. */

import Database from 'libsql'
import { createSqliteBus } from '../dist/sqlite.js'
import { temporaryDatabase } from './harness/tools.mjs'

const TEXT = 'a payload of some length, as an agent would stream it'

const bus = { name: 'SQLite bus', open: openBus }
const inserts = { name: 'Bare inserts', open: openTable }

export default [
  {
    section: 'SQLite',
    sampling: { rounds: 2, warmups: 2, samples: 7 },
    options: { burst: 1, count: 10_000 },
    prepare,
    rows: [
      {
        title: '`publish` with libsql, WAL and `synchronous = NORMAL`, CPU per event',
        unit: 'µs',
        subject: bus,
        baselines: [inserts],
      },
    ],
  },
  {
    section: 'SQLite',
    sampling: { rounds: 2, warmups: 2, samples: 7 },
    options: { burst: 16, count: 32_000 },
    prepare,
    rows: [{ title: '… in bursts of 16', unit: 'µs', subject: bus, baselines: [inserts] }],
  },
  opening('Opening 8,000 events, CPU'),
  opening('… 200,000 events', { ringSize: 200_000 }),
  opening('… 8,000 events of 10 KB', { text: TEXT.padEnd(10_000, TEXT) }),
]

function opening(title, options) {
  return {
    section: 'SQLite',
    sampling: { rounds: 2, warmups: 2, samples: 7 },
    options: { burst: 16, reopens: true, ...options },
    prepare,
    rows: [{ title, unit: 'ms', subject: bus }],
  }
}

async function prepare({ open, burst, count, reopens = false, ringSize = 8000, text = TEXT }) {
  const file = temporaryDatabase()
  let contender = open(file, ringSize)
  const input = { type: 'tick', data: { text } }

  async function run(events) {
    for (let left = events; left > 0; left -= burst) {
      contender.publish(input, burst)
      await undefined
    }
  }

  await run(ringSize + 1000)
  return {
    async sample() {
      if (reopens) {
        contender.close()
        const before = process.cpuUsage()
        contender = open(file, ringSize)
        return cpuTime(before) / 1000
      }
      const before = process.cpuUsage()
      await run(count)
      return cpuTime(before) / count
    },
  }
}

/** In microseconds. */
function cpuTime(before) {
  const { user, system } = process.cpuUsage(before)
  return user + system
}

function openBus(file, ringSize) {
  const database = new Database(file)
  // The default of the bus. On a connection with another setting, it would switch before and after each commit.
  database.exec('PRAGMA synchronous = NORMAL')
  const bus = createSqliteBus({ database, key: 'bus', ringSize })
  return {
    publish(input, count) {
      for (let n = 0; n < count; n++) bus.publish(input)
    },
    close() {
      bus.close()
      database.close()
    },
  }
}

/** A prepared insert per event and a transaction per burst, with the same pragmas. Deletes nothing. */
function openTable(file) {
  const database = new Database(file)
  database.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL')
  database.exec('CREATE TABLE events (id INTEGER PRIMARY KEY, json TEXT NOT NULL)')
  const insert = database.prepare('INSERT INTO events (id, json) VALUES (?, ?)')
  const begin = database.prepare('BEGIN')
  const commit = database.prepare('COMMIT')
  let id = 0
  return {
    publish({ type, data }, count) {
      if (count > 1) begin.run()
      for (let n = 0; n < count; n++) {
        id++
        insert.run(id, JSON.stringify(Object.freeze({ id, v: 1, type, data })))
      }
      if (count > 1) commit.run()
    },
  }
}
