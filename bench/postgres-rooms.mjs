/** What open rooms cost on PostgreSQL. Each room has one subscriber, and events are spread over all rooms. */

import { readFileSync } from 'node:fs'
import pg from 'pg'
import { createPostgresBus } from '../dist/postgres.js'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { prepareRooms, roomsOfBuses } from './harness/rooms.mjs'

/** PostgreSQL does not report its CPU time, so it is read from /proc. */
const HAS_PROC = process.platform === 'linux'

const one = { name: '1 room', count: 1 }
const many = { name: '10,000 rooms', count: 10_000, measuresIdle: true }

const withServer = {
  title: '… of Node.js and PostgreSQL',
  unit: 'µs',
  subject: many,
  baselines: [one],
  pick: ({ cpuUs }) => cpuUs,
}

export default {
  section: 'PostgreSQL',
  // One round, because opening the rooms takes long. `prepare` warms up.
  sampling: { rounds: 1, warmups: 0, samples: 5 },
  execArgv: ['--expose-gc'],
  prepare,
  rows: [
    {
      title: 'CPU of Node.js per event, 200 events/s over 10,000 rooms',
      unit: 'µs',
      subject: many,
      baselines: [one],
      pick: ({ nodeCpuUs }) => nodeCpuUs,
    },
    ...(HAS_PROC ? [withServer] : []),
    {
      title: 'Queries with 10,000 idle rooms',
      unit: 'per second',
      subject: many,
      pick: ({ idleCommands }) => idleCommands,
    },
    {
      title: 'Node.js heap per empty room with one subscriber',
      unit: 'bytes',
      subject: many,
      pick: ({ heapBytes }) => heapBytes,
    },
    { title: '… database size', unit: 'bytes', subject: many, pick: ({ serverBytes }) => serverBytes },
    { title: 'Opening a room, 2,000 at a time', unit: 'µs', subject: many, pick: ({ openUs }) => openUs },
  ],
}

async function prepare({ count, measuresIdle }) {
  const { url, pid } = await startPrivatePostgres()
  let queries = 0
  // The server's statistics lag by up to ten seconds.
  class CountingClient extends pg.Client {
    query(...args) {
      queries++
      return super.query(...args)
    }
  }
  const pool = new pg.Pool({ connectionString: url, Client: CountingClient })
  const create = (key) => createPostgresBus({ pool, key })

  const observer = new pg.Client(url)
  await observer.connect()
  async function usage() {
    const { rows } = await observer.query(
      'select pg_database_size(current_database()) as bytes, array(select pid from pg_stat_activity) as pids',
    )
    const [{ bytes, pids }] = rows
    const cpuUs = HAS_PROC ? [pid, ...pids].reduce((sum, each) => sum + cpuUsOf(each), 0) : 0
    return { cpuUs, bytes: Number(bytes), commands: queries }
  }

  return prepareRooms({
    count,
    measuresIdle,
    usage,
    connect: (options) => roomsOfBuses({ ...options, create }),
  })
}

const US_PER_TICK = 10_000

/** Includes children that have exited, so that the postmaster accounts for closed connections and autovacuum workers. */
function cpuUsOf(pid) {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    const [user, system, childUser, childSystem] = stat.split(') ')[1].split(' ').slice(11).map(Number)
    return (user + system + childUser + childSystem) * US_PER_TICK
  } catch (error) {
    if (error.code === 'ENOENT' || error.code === 'ESRCH') return 0
    throw error
  }
}
