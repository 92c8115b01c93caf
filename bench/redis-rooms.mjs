/**
 * What open rooms cost on Redis. Each room has one subscriber, and events are spread over all rooms.
 *
 * Every contender starts its own server, even if `REDIS_URL` is set: on a shared one, it would be charged for the background work of
 * the others. The baseline needs Redis 7.
 */

import { createClient } from 'redis'
import { createRedisBus } from '../dist/redis.js'
import { startOwnRedis } from './harness/redis-server.mjs'
import { INPUT, prepareRooms, roomsOfBuses } from './harness/rooms.mjs'

const one = { name: '1 room', connect: connectBuses, count: 1 }
const many = { name: '10,000 rooms', connect: connectBuses, count: 10_000, measuresIdle: true }
const most = { name: '100,000 rooms', connect: connectBuses, count: 100_000 }
const bare = { name: 'Bare `XADD` + `SPUBLISH`, 10,000 rooms', connect: connectCommands, count: many.count }

export default {
  section: 'Redis',
  // One round, because opening the rooms takes long. `prepare` warms up.
  sampling: { rounds: 1, warmups: 0, samples: 5 },
  execArgv: ['--expose-gc', '--max-old-space-size=4096'],
  prepare,
  rows: [
    {
      title: 'CPU of Node.js and Redis per event, 200 events/s over 10,000 rooms',
      unit: 'µs',
      subject: many,
      baselines: [one, bare],
      pick: ({ cpuUs }) => cpuUs,
    },
    {
      title: '… over 100,000 rooms',
      unit: 'µs',
      subject: most,
      baselines: [one],
      pick: ({ cpuUs }) => cpuUs,
    },
    {
      title: 'Redis commands with 10,000 idle rooms, including those in scripts',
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
    { title: '… Redis memory', unit: 'bytes', subject: many, pick: ({ serverBytes }) => serverBytes },
    {
      title: 'Opening a room, 2,000 at a time',
      unit: 'µs',
      subject: many,
      baselines: [bare],
      pick: ({ openUs }) => openUs,
    },
  ],
}

async function prepare({ connect, count, measuresIdle }) {
  const url = await startOwnRedis()
  const usage = await meterOf(url)
  return prepareRooms({ count, measuresIdle, usage, connect: (options) => connect({ url, ...options }) })
}

async function meterOf(url) {
  const server = await createClient({ url }).connect()
  let readings = 0
  return async () => {
    const info = String(await server.sendCommand(['INFO', 'cpu', 'memory', 'stats']))
    const field = (name) => Number(new RegExp(`^${name}:(\\S+)`, 'm').exec(info)[1])
    return {
      cpuUs: (field('used_cpu_user') + field('used_cpu_sys')) * 1e6,
      bytes: field('used_memory'),
      // Each `INFO` counts itself after its reply.
      commands: field('total_commands_processed') - readings++,
    }
  }
}

function connectBuses({ url, ...options }) {
  const client = createClient({ url })
  return roomsOfBuses({ ...options, create: (key) => createRedisBus({ client, key }) })
}

const APPEND_AND_ANNOUNCE = `
local entry = redis.call('XADD', KEYS[1], 'MAXLEN', '~', 8000, '0-*', 'event', ARGV[1])
return redis.call('SPUBLISH', KEYS[1], '[' .. string.sub(entry, 3) .. ',' .. ARGV[1] .. ']')`

/** Trusts every announcement, and never reads a stream. */
async function connectCommands({ url, onEvent }) {
  // The client's default timeout costs a timer for each command.
  const writer = await createClient({ url, commandOptions: { timeout: 0 } }).connect()
  const listener = await writer.duplicate().connect()
  const script = await writer.scriptLoad(APPEND_AND_ANNOUNCE)
  return {
    open: (room) => listener.sSubscribe(`room:${room}`, (message) => onEvent(room, JSON.parse(message)[0])),
    publish: (room) => writer.sendCommand(['EVALSHA', script, '1', `room:${room}`, JSON.stringify(INPUT)]),
  }
}
