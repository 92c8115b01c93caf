/** Measures what open rooms cost on a server. Each room has one subscriber, and events are spread over all rooms. */
import { setTimeout as sleep } from 'node:timers/promises'
import { BusRegistry } from '../../dist/index.js'
import { fail, PAYLOAD, retainedMemory } from './tools.mjs'

const EVENTS_PER_SECOND = 200
const EVENTS_PER_SAMPLE = 400
const WARM_UP_EVENTS = 3000
const OPENED_AT_ONCE = 2000
const IDLE_MS = 5000
/** Background queries pile up behind those that open the rooms, and must not count as idle work. */
const SETTLE_MS = 1000
/** A prime, so that consecutive events go to distant rooms and every room gets its turn. */
const STRIDE = 7919

export const INPUT = { type: 'message', data: PAYLOAD }

/**
 * @param {object} contender
 * @param {(options: { count: number, onEvent(room: number, id: number): void }) => object} contender.connect Returns or resolves
 *   with `open(room)` and `publish(room)`.
 * @param {() => Promise<{ cpuUs: number, bytes: number, commands: number }>} contender.usage The server's totals so far.
 * @param {number} contender.count
 * @param {boolean} [contender.measuresIdle]
 */
export async function prepareRooms({ connect, usage, count, measuresIdle }) {
  const deliveries = new Deliveries(count)
  const rooms = await connect({ count, onEvent: (room, id) => deliveries.add(room, id) })

  await rooms.open(0)
  for (let sent = 1; sent <= WARM_UP_EVENTS; sent++) {
    await Promise.all([rooms.publish(0), deliveries.reach(sent)])
  }
  const opening = count > 1 ? await openOtherRooms(rooms, count, usage) : {}
  const idleCommands = measuresIdle ? await idleCommandsPerSecond(usage) : undefined
  return {
    sample: async () => ({
      ...opening,
      idleCommands,
      ...(await cpuPerEvent(rooms, count, deliveries, usage)),
    }),
  }
}

/** Opens every room but the first, and returns the cost of one. */
async function openOtherRooms(rooms, count, usage) {
  const heapBefore = retainedMemory().heapUsed
  const serverBefore = (await usage()).bytes
  const start = performance.now()
  for (let first = 1; first < count; first += OPENED_AT_ONCE) {
    const length = Math.min(OPENED_AT_ONCE, count - first)
    await Promise.all(Array.from({ length }, (_, offset) => rooms.open(first + offset)))
  }
  const openUs = ((performance.now() - start) * 1000) / (count - 1)
  const serverBytes = ((await usage()).bytes - serverBefore) / (count - 1)
  return { openUs, serverBytes, heapBytes: (retainedMemory().heapUsed - heapBefore) / (count - 1) }
}

async function idleCommandsPerSecond(usage) {
  await sleep(SETTLE_MS)
  const before = await usage()
  const start = performance.now()
  await sleep(IDLE_MS)
  const commands = (await usage()).commands - before.commands
  return (commands * 1000) / (performance.now() - start)
}

/** Includes the background work of the open rooms during the sample, and the timer that paces the events. */
async function cpuPerEvent(rooms, count, deliveries, usage) {
  const first = deliveries.total
  const pending = [deliveries.reach(first + EVENTS_PER_SAMPLE)]
  const serverBefore = await usage()
  const nodeBefore = process.cpuUsage()
  const start = performance.now()
  for (let n = 0; n < EVENTS_PER_SAMPLE; n++) {
    const earlyMs = start + (n * 1000) / EVENTS_PER_SECOND - performance.now()
    if (earlyMs > 0) await sleep(earlyMs)
    pending.push(rooms.publish(((first + n) * STRIDE) % count))
  }
  await Promise.all(pending)
  const { user, system } = process.cpuUsage(nodeBefore)
  const nodeCpuUs = (user + system) / EVENTS_PER_SAMPLE
  const serverCpuUs = ((await usage()).cpuUs - serverBefore.cpuUs) / EVENTS_PER_SAMPLE
  return { nodeCpuUs, cpuUs: nodeCpuUs + serverCpuUs }
}

/** The result of `connect` for the buses that `create` opens. */
export function roomsOfBuses({ create, count, onEvent }) {
  const registry = new BusRegistry({ maxBuses: count, create })
  async function follow(room, events) {
    for await (const { id } of events) onEvent(room, id)
  }
  return {
    open: async (room) => void follow(room, (await registry.get(`room:${room}`)).subscribe()),
    publish: async (room) => (await registry.get(`room:${room}`)).publish(INPUT),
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
