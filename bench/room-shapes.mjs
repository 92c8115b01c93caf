/** The busy room of real routes: with options, with large events, and split into many small rooms. */

import { setImmediate as nextTurn } from 'node:timers/promises'
import { BusRegistry } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { formatSseFrame } from '../dist/sse.js'
import { startBun } from './harness/bun-server.mjs'
import { startNchan } from './harness/nchan-server.mjs'
import { STEP_SECONDS, startLoad, UNPACED } from './harness/room-load.mjs'
import { nodeServer } from './harness/room-server.mjs'

const plain = route('Default options', () => ({}))
const nchan = { name: 'nchan', start: startNchan }
const bun = { name: 'Bun pub/sub (cannot replay)', start: startBun, protocol: 'ws' }
const batching = { name: 'Bare batching server (cannot replay)', start: nodeServer(withBatching) }
const variants = [
  route("`data: 'text'`", () => ({ data: 'text' })),
  route('three views', (bus) => ({
    view: `role-${bus.subscriberCount % 3}`,
    filter: () => true,
    snapshot: () => ({ data: {}, lastEventId: bus.lastEventId }),
  })),
  route('`format`', (bus) => ({ format: (frame) => formatSseFrame(frame, { epoch: bus.epoch }) })),
]

const throughput = { unit: 'events/s', higherIsBetter: true, pick: ({ perSecond }) => perSecond }
const shape = (options, ...rows) => ({
  section: 'Busy room',
  sampling: { rounds: 1, warmups: 1, samples: 5 },
  options: { clients: 1000, rate: UNPACED, ...options },
  prepare,
  rows: rows.map((row) => ({ subject: plain, ...row })),
})

const atLatency = (options) => ({
  ...shape(options, {
    title: `A room with ${options.clients.toLocaleString('en')} clients, at a p99 of ${options.p99Ms} ms`,
    ...throughput,
    baselines: [batching],
  }),
  sampling: { rounds: 1, warmups: 0, samples: 3 },
  prepare: prepareAtLatency,
})

export default [
  shape(
    {},
    { title: 'A room with 1,000 clients and default options', ...throughput, baselines: [batching] },
    ...variants.map((subject) => ({
      title: `That room with ${subject.name}`,
      ...throughput,
      subject,
      baselines: [plain],
    })),
  ),
  shape(
    { clients: 5000 },
    { title: 'A room with 5,000 clients', ...throughput, baselines: [batching, bun] },
    {
      title: '… p99 latency at that load',
      unit: 'ms',
      pick: ({ p99Ms }) => p99Ms,
      baselines: [batching, bun],
    },
  ),
  atLatency({ clients: 1000, p99Ms: 100, rates: [500, 1000, 1500, 2000, 3000, 4000, 6000] }),
  atLatency({ clients: 5000, p99Ms: 400, rates: [100, 250, 500, 750, 1000, 1500, 2000] }),
  shape(
    { bytes: 5000, rate: 300 },
    { title: '1,000 clients, 5 KB events, delivered of 300 offered', ...throughput, baselines: [batching] },
  ),
  shape(
    { clients: 2000, rooms: 100 },
    { title: 'Throughput of 100 rooms with 20 clients each', ...throughput, baselines: [nchan, batching] },
  ),
  shape(
    { rooms: 1000, rate: 2000 },
    {
      title: 'A bus for each of 1,000 users, CPU per event with its POST',
      unit: 'µs',
      pick: ({ cpuUs, events }) => cpuUs / events,
      baselines: [nchan, batching],
    },
  ),
]

async function prepare({ start, clients, protocol, rooms, bytes, rate, isQuick }) {
  const { port, cpuUs = () => Number.NaN } = await start({ clients })
  const offer = await startLoad({ port, clients, protocol, rooms, bytes })
  return {
    async sample() {
      const before = cpuUs()
      return { ...(await offer({ rate, seconds: isQuick ? 0.2 : STEP_SECONDS })), cpuUs: cpuUs() - before }
    },
  }
}

/** Raises the load until p99 passes the bound, and interpolates between the last two steps. Larger writes buy throughput with latency. */
async function prepareAtLatency({ start, clients, p99Ms, rates, isQuick }) {
  const offer = await startLoad({ port: (await start({ clients })).port, clients })
  const seconds = isQuick ? 0.2 : STEP_SECONDS
  await offer({ rate: UNPACED, seconds })
  return {
    async sample() {
      let below = { perSecond: 0, p99Ms: 0 }
      for (const rate of rates) {
        const step = await offer({ rate, seconds })
        if (step.p99Ms > p99Ms) {
          const share = (p99Ms - below.p99Ms) / (step.p99Ms - below.p99Ms)
          return { perSecond: below.perSecond + share * (step.perSecond - below.perSecond) }
        }
        below = step
      }
      return below
    },
  }
}

function route(name, optionsFor) {
  const create = ({ clients }) => {
    const rooms = new BusRegistry({ busOptions: { maxSubscribers: clients } })
    return {
      subscribe: (req, res) => serveSse(rooms.get(req.url), req, res, optionsFor(rooms.get(req.url))),
      publish: (event, url) => rooms.get(url).publish(event),
    }
  }
  return { name, start: nodeServer(create) }
}

/** The practical limit: no replay, filters or backpressure, and one buffer for each round of writes. */
function withBatching() {
  const rooms = new Map()
  async function writeRounds(room) {
    while (room.pending.length > 0) {
      const bytes = Buffer.from(room.pending.splice(0).join(''))
      for (let at = 0; at < room.clients.length; at += 128) {
        for (const res of room.clients.slice(at, at + 128)) res.write(bytes)
        await nextTurn()
      }
    }
    room.writing = undefined
  }
  return {
    subscribe({ url }, res) {
      if (!rooms.has(url)) rooms.set(url, { clients: [], pending: [] })
      rooms.get(url).clients.push(res)
      res.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders()
    },
    publish(event, url) {
      const room = rooms.get(url)
      room.pending.push(`data: ${JSON.stringify(event)}\n\n`)
      room.writing ??= writeRounds(room)
    },
  }
}
