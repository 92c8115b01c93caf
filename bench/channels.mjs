/**
 * Server CPU time (user and system, all threads) per delivery, and server heap per channel, with 1,000 clients.
 *
 * Each client reads half of the rooms, in a selection and an order of its own, so clients do not share joined chunks and every
 * event reaches 500 of them. The `serveSse` baseline has the same clients on two buses: it makes as many deliveries in as many
 * writes, and does share its joined chunks. Socket.IO uses WebSocket only, and has its default settings otherwise.
 *
 * Clients compare every delivery with the text they expect. The next turn's events are published only after all clients have
 * received the previous ones, so a server cannot look cheap by buffering. Every contender pays for that acknowledgment.
 */

import { once } from 'node:events'
import { createServer, request } from 'node:http'
import { setTimeout } from 'node:timers/promises'
import { EventBus } from '../dist/index.js'
import { serveChannels, serveSse } from '../dist/node.js'
import { fail, forkCompanion, retainedMemory } from './harness/tools.mjs'

const CLIENTS = 1000
const EPOCH = 'benchmarkepoch'
/** Makes an envelope of about 200 bytes. */
const TEXT = ''.padEnd(128, 'the quick brown fox jumps over the lazy dog and ')
/** Above this, `connectChannels` sends its list as the body of a POST. */
const MAX_URL_LENGTH = 4096
/** Node holds on to a closed connection for some 200 ms. */
const REST_MS = 300

/** Each turn of the event loop publishes `events` events to each of the next `rooms` rooms. */
const WORKLOADS = {
  single: { rooms: 1, events: 1, turns: 80 },
  burst: { rooms: 1, events: 16, turns: 20 },
  spread: { rooms: 40, events: 1, turns: 10 },
}

const multiplexed = { name: 'serveChannels', create: createChannels, open: openChannels }
const resumed = { ...multiplexed, name: 'serveChannels, resumed', resumes: true }
const sse = { name: '`serveSse`', create: createSse, open: openSse, channels: 1 }
const socketIo = { name: 'Socket.IO rooms (cannot replay)', create: createSocketIo, open: openSocketIo }

export default [
  cpuBenchmark(20, { rounds: 2, warmups: 2, samples: 4 }),
  cpuBenchmark(200, { rounds: 1, warmups: 1, samples: 5 }),
  heapBenchmark(20, [
    ['1,000 clients with 20 channels each, heap per additional channel', multiplexed],
    ['… resumed from a cursor', resumed],
  ]),
  heapBenchmark(200, [['… with 200 channels each, resumed', resumed]]),
]

function cpuBenchmark(channels, sampling) {
  const row = (title, workload) => ({
    title,
    unit: 'µs',
    subject: multiplexed,
    baselines: [sse, socketIo],
    pick: (sample) => sample[workload],
  })
  return {
    section: 'HTTP',
    sampling,
    options: { channels },
    prepare: prepareCpu,
    rows: [
      row(`\`serveChannels\`, 1,000 clients with ${channels} channels each, CPU per delivery`, 'single'),
      row('… in bursts of 16 on one channel', 'burst'),
      row('… in bursts of one event on each of 20 channels', 'spread'),
      { title: '… serializations per event', unit: '×', subject: multiplexed, pick: (s) => s.serializations },
    ],
  }
}

function heapBenchmark(channels, rows) {
  return {
    section: 'Memory',
    // Retained heap hardly varies between runs.
    sampling: { rounds: 1, warmups: 0, samples: 1 },
    execArgv: ['--expose-gc'],
    options: { channels },
    prepare: prepareHeap,
    rows: rows.map(([title, subject]) => ({ title, unit: 'B', subject, baselines: [socketIo] })),
  }
}

async function prepareCpu(contender) {
  const { setClients, turn, totals } = await start(contender)
  await setClients(CLIENTS, contender.channels)

  return {
    async sample() {
      const sample = {}
      for (const [name, { rooms, events, turns }] of Object.entries(WORKLOADS)) {
        const deliveries = (rooms * events * CLIENTS) / 2
        const before = process.cpuUsage()
        for (let i = 0; i < turns; i++) await turn(rooms, events, deliveries)
        const { user, system } = process.cpuUsage(before)
        sample[name] = (user + system) / (turns * deliveries)
      }
      return { ...sample, serializations: totals.serializations / totals.events }
    },
  }
}

async function prepareHeap(contender) {
  const { channels } = contender
  const { setClients, turn } = await start(contender)

  /** Every channel has delivered an event, so that lazy allocations count. */
  async function heapWith(clients, channelsEach) {
    await setClients(clients, channelsEach)
    await turn(2 * channels, 1, clients * channelsEach)
    await setTimeout(REST_MS)
    return retainedMemory().heapUsed
  }

  // The first connections absorb one-time allocations.
  await heapWith(100, channels)

  return {
    async sample() {
      const before = await heapWith(CLIENTS, 1)
      return ((await heapWith(CLIENTS, channels)) - before) / (CLIENTS * (channels - 1))
    },
  }
}

/** Starts a server with twice as many rooms as a client has channels, and the process of its clients. */
async function start({ create, open, channels, resumes }) {
  const totals = { events: 0, serializations: 0 }
  const rooms = Array.from({ length: 2 * channels }, (_, index) => {
    const name = `room-${index}`
    const json = { room: name, text: TEXT }
    const toJSON = () => {
      totals.serializations++
      return json
    }
    return { name, lastId: 0, data: { toJSON } }
  })

  const server = createServer()
  const publish = await create(server, rooms)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const companion = forkCompanion({
    file: import.meta.url,
    main: runClients,
    options: { port: server.address().port, opener: open.name, resumes },
  })

  async function ask(message) {
    companion.send(message)
    await once(companion, 'message')
  }

  let published = 0
  let nextRoom = 0
  await once(companion, 'message')

  return {
    totals,

    /** Replaces all clients. */
    async setClients(clients, channelsEach) {
      const lastIds = rooms.map(({ lastId }) => lastId)
      await ask({ clients, channelsEach, lastIds })
      while ((await connections(server)) !== clients) await setTimeout(1)
      published = 0
    },

    /** Settles when the clients have verified `deliveries` more events. */
    turn(roomCount, events, deliveries) {
      for (let i = 0; i < roomCount; i++) {
        const room = rooms[nextRoom++ % rooms.length]
        for (let event = 0; event < events; event++) publish(room, ++room.lastId)
      }
      totals.events += roomCount * events
      published += deliveries
      return ask({ published })
    },
  }
}

const connections = (server) =>
  new Promise((resolve, reject) =>
    server.getConnections((error, count) => (error ? reject(error) : resolve(count))),
  )

function serveBuses(server, rooms, handle) {
  const buses = new Map(rooms.map(({ name }) => [name, new EventBus({ epoch: EPOCH })]))
  server.on('request', (req, res) => handle(buses, req, res))
  return ({ name, data }) => buses.get(name).publish({ type: 'tick', data })
}

function createChannels(server, rooms) {
  return serveBuses(server, rooms, (buses, req, res) =>
    serveChannels((name) => ({ bus: buses.get(name) }), req, res),
  )
}

function createSse(server, rooms) {
  return serveBuses(server, rooms, (buses, req, res) => serveSse(buses.get(req.url.slice(1)), req, res))
}

async function createSocketIo(server) {
  const { Server } = await import('socket.io')
  const io = new Server(server, { transports: ['websocket'] })
  io.on('connection', (socket) => {
    socket.on('join', (names, acknowledge) => {
      socket.join(names)
      acknowledge()
    })
  })
  return ({ name, data }, id) => io.to(name).emit('tick', id, data)
}

/** Opens the clients that a message asks for, or replies once they have received what was published. */
export function runClients({ port, opener, resumes }) {
  const open = [openChannels, openSse, openSocketIo].find(({ name }) => name === opener)
  const closers = []
  let delivered = 0
  let awaited

  function acknowledge() {
    if (awaited === undefined || delivered < awaited) return
    if (delivered > awaited) fail(`${delivered - awaited} deliveries too many`)
    awaited = undefined
    process.send('received')
  }

  function verify(text, expected) {
    if (text !== expected) fail(`expected\n${expected}\nbut received\n${text}`)
    delivered++
    acknowledge()
  }

  process.on('message', async ({ published, clients, channelsEach, lastIds }) => {
    if (published !== undefined) {
      awaited = published
      return acknowledge()
    }
    for (const close of closers.splice(0)) close()
    delivered = 0
    const lists = roomLists(clients, lastIds.length).map((list) =>
      list.slice(0, channelsEach).map((room) => ({ name: `room-${room}`, lastId: lastIds[room] })),
    )
    while (lists.length > 0) {
      // In turns of a hundred, which is less than the server's backlog.
      const next = lists.splice(0, 100).map((channels) => open({ port, channels, resumes, verify }))
      closers.push(...(await Promise.all(next)))
    }
    process.send('ready')
  })
  process.send('ready')
}

/** Two neighboring clients split each pair of rooms between them, so every room has exactly half of the clients. */
function roomLists(clients, rooms) {
  // Seeded, so that all contenders get the same lists.
  let state = 1
  const random = () => {
    state = (state * 48_271) % 2_147_483_647
    return state
  }
  const shuffled = (list) =>
    list
      .map((room) => ({ room, rank: random() }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ room }) => room)

  return Array.from({ length: clients / 2 }).flatMap(() => {
    const half = Array.from({ length: rooms / 2 }, (_, pair) => 2 * pair + (random() % 2))
    return [shuffled(half), shuffled(half.map((room) => room ^ 1))]
  })
}

function dataOf({ name }) {
  return `{"room":"${name}","text":"${TEXT}"}`
}

function nextBlockOf(channel) {
  const id = ++channel.lastId
  return `id: ${EPOCH}:${id}\nevent: tick\ndata: {"id":${id},"v":1,"type":"tick","data":${dataOf(channel)}}`
}

function openChannels({ port, channels, resumes, verify }) {
  const list = JSON.stringify(
    channels.map(({ name, lastId }) => (resumes ? [name, `${EPOCH}:${lastId}`] : [name])),
  )
  const path = `/?channels=${encodeURIComponent(list)}`
  const target = path.length <= MAX_URL_LENGTH ? { path } : { path: '/', method: 'POST', body: list }
  return openEventStream({ port, channels, verify, ...target })
}

function openSse({ port, channels, verify }) {
  return openEventStream({ port, channels, verify, path: `/${channels[0].name}` })
}

/** Resolves with a function that disconnects, once every channel has its cursor. */
function openEventStream({ channels, verify, body, ...target }) {
  const MARKER = 'event: channel\ndata: '
  let selected = channels[0]
  let opening = channels.length
  let rest = ''

  return new Promise((resolve) => {
    const headers = { accept: 'text/event-stream' }
    const req = request({ host: '127.0.0.1', agent: false, headers, ...target }).end(body)

    function onBlock(block) {
      if (block.startsWith(MARKER)) {
        const marker = block.slice(MARKER.length)
        if (marker !== 'open') selected = channels[marker] ?? fail(`${selected.name}: ${marker}`)
      } else if (opening > 0) {
        if (block.includes(`id: ${EPOCH}:`) && --opening === 0) resolve(() => req.destroy())
      } else if (!block.startsWith(':')) verify(block, nextBlockOf(selected))
    }

    req.on('response', (res) => {
      if (res.statusCode !== 200) fail(`status ${res.statusCode}`)
      res.setEncoding('latin1').on('data', (text) => {
        const blocks = (rest + text).split('\n\n')
        rest = blocks.pop()
        for (const block of blocks) onBlock(block)
      })
    })
  })
}

/** Speaks the protocol directly, as the other clients do: a slower reader would change the cost of the server's writes. */
async function openSocketIo({ port, channels, verify }) {
  const { WebSocket } = await import('ws')
  const socket = new WebSocket(`ws://127.0.0.1:${port}/socket.io/?EIO=4&transport=websocket`)
  const byName = new Map(channels.map((channel) => [channel.name, channel]))
  const [OPEN, PING, PONG, CONNECT, EVENT, ACK] = ['0', '2', '3', '40', '42', '43']

  return new Promise((resolve) => {
    socket.on('message', (bytes) => {
      const packet = bytes.latin1Slice()
      if (packet.startsWith(EVENT)) {
        const channel = byName.get(/room-\d+/.exec(packet)?.[0]) ?? fail(`not subscribed to ${packet}`)
        verify(packet, `${EVENT}["tick",${++channel.lastId},${dataOf(channel)}]`)
      } else if (packet === PING) socket.send(PONG)
      else if (packet.startsWith(OPEN)) socket.send(CONNECT)
      else if (packet.startsWith(CONNECT))
        socket.send(`${EVENT}1${JSON.stringify(['join', [...byName.keys()]])}`)
      else if (packet.startsWith(ACK)) resolve(() => socket.terminate())
      else fail(`unexpected packet ${packet}`)
    })
  })
}
