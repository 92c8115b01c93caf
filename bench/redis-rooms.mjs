/**
 * What open rooms cost on Redis. Each room has one subscriber, and events are spread over all rooms.
 *
 * Every contender starts its own server, even if `REDIS_URL` is set: on a shared one, it would be charged for the background work of
 * the others. The baseline needs Redis 7.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import { createClient } from 'redis'
import { BusRegistry } from '../dist/index.js'
import { createRedisBus } from '../dist/redis.js'
import { startPrivateRedis } from './harness/redis-server.mjs'
import { fail, PAYLOAD, retainedMemory } from './harness/tools.mjs'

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
    { title: '… Redis memory', unit: 'bytes', subject: many, pick: ({ redisBytes }) => redisBytes },
    {
      title: 'Opening a room, 2,000 at a time',
      unit: 'µs',
      subject: many,
      baselines: [bare],
      pick: ({ openUs }) => openUs,
    },
  ],
}

const EVENTS_PER_SECOND = 200
const EVENTS_PER_SAMPLE = 400
const WARM_UP_EVENTS = 3000
const OPENED_AT_ONCE = 2000
const IDLE_MS = 5000
/** A prime, so that consecutive events go to distant rooms and every room gets its turn. */
const STRIDE = 7919

const INPUT = { type: 'message', data: PAYLOAD }

async function prepare({ connect, count, measuresIdle }) {
  const { url, stop } = await startPrivateRedis()
  // The harness sends SIGTERM to a contender that has timed out.
  process.on('exit', stop).on('SIGTERM', () => process.exit(1))
  const server = await createClient({ url }).connect()
  const deliveries = new Deliveries(count)
  const rooms = await connect({ url, count, onEvent: (room, id) => deliveries.add(room, id) })

  await rooms.open(0)
  for (let sent = 1; sent <= WARM_UP_EVENTS; sent++) {
    await Promise.all([rooms.publish(0), deliveries.reach(sent)])
  }
  const opening = count > 1 ? await openOtherRooms(rooms, count, server) : {}
  const idleCommands = measuresIdle ? await idleCommandsPerSecond(server) : undefined
  return {
    sample: async () => ({
      ...opening,
      idleCommands,
      cpuUs: await cpuPerEvent(rooms, count, deliveries, server),
    }),
  }
}

/** Opens every room but the first, and returns the cost of one. */
async function openOtherRooms(rooms, count, server) {
  const heapBefore = retainedMemory().heapUsed
  const redisBefore = (await usageOf(server)).bytes
  const start = performance.now()
  for (let first = 1; first < count; first += OPENED_AT_ONCE) {
    const length = Math.min(OPENED_AT_ONCE, count - first)
    await Promise.all(Array.from({ length }, (_, offset) => rooms.open(first + offset)))
  }
  const openUs = ((performance.now() - start) * 1000) / (count - 1)
  const redisBytes = ((await usageOf(server)).bytes - redisBefore) / (count - 1)
  return { openUs, redisBytes, heapBytes: (retainedMemory().heapUsed - heapBefore) / (count - 1) }
}

async function idleCommandsPerSecond(server) {
  const before = await usageOf(server)
  const start = performance.now()
  await sleep(IDLE_MS)
  // The first `INFO` counts itself only after its reply.
  const commands = (await usageOf(server)).commands - before.commands - 1
  return (commands * 1000) / (performance.now() - start)
}

/** Includes the background work of the open rooms during the sample, and the timer that paces the events. */
async function cpuPerEvent(rooms, count, deliveries, server) {
  const first = deliveries.total
  const pending = [deliveries.reach(first + EVENTS_PER_SAMPLE)]
  const redisBefore = await usageOf(server)
  const nodeBefore = process.cpuUsage()
  const start = performance.now()
  for (let n = 0; n < EVENTS_PER_SAMPLE; n++) {
    const earlyMs = start + (n * 1000) / EVENTS_PER_SECOND - performance.now()
    if (earlyMs > 0) await sleep(earlyMs)
    pending.push(rooms.publish(((first + n) * STRIDE) % count))
  }
  await Promise.all(pending)
  const { user, system } = process.cpuUsage(nodeBefore)
  return (user + system + (await usageOf(server)).cpuUs - redisBefore.cpuUs) / EVENTS_PER_SAMPLE
}

async function usageOf(server) {
  const info = String(await server.sendCommand(['INFO', 'cpu', 'memory', 'stats']))
  const field = (name) => Number(new RegExp(`^${name}:(\\S+)`, 'm').exec(info)[1])
  return {
    cpuUs: (field('used_cpu_user') + field('used_cpu_sys')) * 1e6,
    bytes: field('used_memory'),
    commands: field('total_commands_processed'),
  }
}

/** Counts what the subscribers receive, and checks the order in each room. */
class Deliveries {
  total = 0
  #lastIds
  #awaited

  constructor(rooms) {
    this.#lastIds = new Uint32Array(rooms)
  }

  add(room, id) {
    const expected = ++this.#lastIds[room]
    if (id !== expected) fail(`room ${room}: expected event ${expected}, got ${id}`)
    if (++this.total === this.#awaited?.total) this.#awaited.resolve()
  }

  /** Must be called before that many have arrived. */
  reach(total) {
    return new Promise((resolve) => {
      this.#awaited = { total, resolve }
    })
  }
}

function connectBuses({ url, count, onEvent }) {
  const client = createClient({ url })
  const registry = new BusRegistry({ maxBuses: count, create: (key) => createRedisBus({ client, key }) })
  async function follow(room, events) {
    for await (const { id } of events) onEvent(room, id)
  }
  return {
    open: async (room) => void follow(room, (await registry.get(`room:${room}`)).subscribe()),
    publish: async (room) => (await registry.get(`room:${room}`)).publish(INPUT),
  }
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
