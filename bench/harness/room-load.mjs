/**
 * The load of a busy room: users who each POST one event at a time, clients that read every event, and a bystander who makes
 * unrelated requests. Latency counts from when an event was due, so a server that holds up the users is charged for it.
 */
import { once } from 'node:events'
import { Agent, request } from 'node:http'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { quantileOf } from './statistics.mjs'
import { fail, forkCompanion } from './tools.mjs'

export const USERS = 50
/** Enough to keep up an offered rate although each user waits for a database's commit. */
export const MANY_USERS = 200
export const STEP_SECONDS = 2
/** As a rate: every user publishes again as soon as the server has responded. */
export const UNPACED = 'unpaced'

const HOST = '127.0.0.1'
/** Clients connect in groups. One of each parses events and the others count them, so that the clients outpace the server. */
const GROUP = 50
/** A prime, so that the bystander is not in step with the events. */
const BYSTANDER_PAUSE_MS = 23

/** An event's data is this mark, its number, and the padding. */
const MARK = '^'
const MARK_BYTE = MARK.charCodeAt(0)
const DIGITS = 8
const FILLER = 'the quick brown fox jumps over the lazy dog and '
/** What the type and the number add to the padding in an event's JSON. */
const OVERHEAD = 36
const READ_BUFFER = Buffer.alloc(256 * 1024)
/** Enough of a response's end to hold its last ID. */
const TAIL_BYTES = 600
const LAST_CHUNK = '\r\n0\r\n\r\n'

let reconnects = 0

const SSE = ['Accept: text/event-stream']
const UPGRADE = [
  'Connection: Upgrade',
  'Upgrade: websocket',
  'Sec-WebSocket-Version: 13',
  `Sec-WebSocket-Key: ${Buffer.alloc(16).toString('base64')}`,
]
const get = (path, headers) => [`GET ${path} HTTP/1.1`, 'Host: localhost', ...headers, '\r\n'].join('\r\n')
const pathOf = (room) => (room === 0 ? '/' : `/?room=${room}`)
const handshakesFor = (room) => ({
  sse: [{ send: get(pathOf(room), SSE), expect: '200 OK' }],
  channels: [{ send: get(`/?channels=${encodeURIComponent('[["room"]]')}`, SSE), expect: '200 OK' }],
  ws: [{ send: get('/', UPGRADE), expect: '101 Switching' }],
  'socket.io': [
    { send: get('/socket.io/?EIO=4&transport=websocket', UPGRADE), expect: '0{"sid"' },
    // A text frame with a mask of zeros, which joins the default namespace.
    { send: Buffer.from('\x81\x82\x00\x00\x00\x0040', 'latin1'), expect: '40{"sid"' },
  ],
})

/**
 * Connects the clients in another process. The returned function offers load, and resolves once every client has every event.
 * Clients and events are spread evenly over the rooms. With `resumes`, SSE clients subscribe in random order, and one whose response
 * ends returns at once with its cursor. `pacedUsers` share an offered rate.
 * @param {{ port: number, clients: number, protocol?: string, rooms?: number, bytes?: number, resumes?: boolean,
 *   pacedUsers?: number }} options
 * @returns {Promise<(step: { rate: number | typeof UNPACED, seconds: number }) =>
 *   Promise<{ events: number, perSecond: number, p99Ms: number, unrelatedMs: number, reconnects: number }>>}
 */
export async function startLoad(options) {
  const companion = forkCompanion({ file: import.meta.url, main: runLoad, options })
  await once(companion, 'message')
  return async (step) => {
    companion.send(step)
    const [result] = await once(companion, 'message')
    return result
  }
}

export async function runLoad({
  port,
  clients,
  protocol = 'sse',
  rooms = 1,
  bytes = 200,
  resumes = false,
  pacedUsers = USERS,
}) {
  const padding = ''.padEnd(bytes - OVERHEAD, FILLER)
  const readers = []
  const opened = []
  while (readers.length < clients) {
    const length = Math.min(GROUP, clients - readers.length)
    const group = Array.from({ length }, (_, index) =>
      index === length - 1 ? new Probe() : new Counter(padding.length),
    )
    for (const [index, reader] of group.entries()) reader.room = (readers.length + index) % rooms
    const open = (reader) =>
      resumes ? openFollower(port, reader) : subscribe(port, handshakesFor(reader.room)[protocol], reader)
    opened.push(...(await Promise.all(group.map(open))))
    readers.push(...group)
  }
  // Writing to sockets in the order of their creation is cheaper, and handovers would take that advantage from only some rooms.
  if (resumes) for (const follow of shuffled(opened)) await follow()
  const [bystander, ...users] = await Promise.all(
    Array.from({ length: pacedUsers + 1 }, () => openUser(port)),
  )
  process.on('message', async (step) =>
    process.send(await runStep({ ...step, readers, users, bystander, rooms, padding })),
  )
  process.send('ready')
}

async function runStep({ rate, seconds, readers, users, bystander, rooms, padding }) {
  for (const reader of readers) reader.reset()
  reconnects = 0
  const start = performance.now()
  const end = start + seconds * 1000
  const dueTimes = []
  const unrelated = []

  async function publish(post) {
    while (performance.now() < end) {
      const number = dueTimes.length
      const due = rate === UNPACED ? performance.now() : start + (number * 1000) / rate
      if (due >= end) return
      dueTimes.push(due)
      const earlyMs = due - performance.now()
      if (earlyMs > 0) await sleep(Math.ceil(earlyMs))
      const data = MARK + `${number}`.padStart(DIGITS, '0') + padding
      await post(pathOf(number % rooms), JSON.stringify({ type: 'message', data }))
    }
  }

  async function browse() {
    do {
      await sleep(BYSTANDER_PAUSE_MS)
      const sent = performance.now()
      await bystander('/unrelated')
      unrelated.push(performance.now() - sent)
    } while (performance.now() < end)
  }

  await Promise.all([browse(), ...(rate === UNPACED ? users.slice(0, USERS) : users).map(publish)])
  const events = dueTimes.length
  const missing = ({ count, room }) => Math.ceil((events - room) / rooms) - count
  while (readers.some((reader) => missing(reader) > 0)) await sleep(2)
  const perSecond = (events * 1000) / (performance.now() - start)

  if (readers.some((reader) => missing(reader) < 0)) fail('A client received too many events')
  const latencies = readers
    .filter((reader) => reader instanceof Probe)
    .flatMap(({ arrivals, room }) =>
      dueTimes.flatMap((due, number) => (number % rooms === room ? arrivals.get(number) - due : [])),
    )
  if (latencies.some(Number.isNaN)) fail('A client missed an event')
  return {
    events,
    perSecond,
    p99Ms: quantileOf(latencies, 0.99),
    unrelatedMs: quantileOf(unrelated, 0.5),
    reconnects,
  }
}

/** Opens a connection, and returns a function that POSTs on it. */
async function openUser(port) {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })
  async function post(path, body) {
    const [response] = await once(
      request({ host: HOST, port, path, agent, method: 'POST' }).end(body),
      'response',
    )
    if (response.statusCode >= 300) fail(`POST ${path} failed with ${response.statusCode}`)
    await once(response.resume(), 'end')
  }
  await post('/unrelated')
  return post
}

async function subscribe(port, handshake, reader) {
  let receive
  const callback = (length) => void receive(READ_BUFFER.subarray(0, length))
  const socket = failOnLoss(connect({ host: HOST, port, onread: { buffer: READ_BUFFER, callback } }))
  for (const { send, expect } of handshake) {
    socket.write(send)
    await new Promise((resolve) => {
      let text = ''
      receive = (bytes) => {
        text += bytes.toString('latin1')
        if (text.includes(expect)) resolve()
      }
    })
  }
  receive = (bytes) => reader.read(bytes)
}

function shuffled(items) {
  return items
    .map((item) => ({ item, rank: Math.random() }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ item }) => item)
}

/**
 * Connects, and returns a function that subscribes and resolves with the first bytes of the response. Like a browser, the client
 * repeats its request on the same connection.
 */
async function openFollower(port, reader) {
  const { promise, resolve } = Promise.withResolvers()
  const path = pathOf(reader.room)
  let tail = ''
  function callback(length) {
    resolve()
    reader.read(READ_BUFFER.subarray(0, length))
    tail = tail.slice(-TAIL_BYTES) + READ_BUFFER.toString('latin1', Math.max(0, length - TAIL_BYTES), length)
    if (!tail.endsWith(LAST_CHUNK)) return
    const [, cursor] = [...tail.matchAll(/^id: (.+)$/gm)].at(-1)
    reconnects++
    socket.write(get(path, [...SSE, `Last-Event-ID: ${cursor}`]))
  }
  const socket = failOnLoss(connect({ host: HOST, port, onread: { buffer: READ_BUFFER, callback } }))
  await once(socket, 'connect')
  return () => {
    socket.write(get(path, SSE))
    return promise
  }
}

function failOnLoss(socket) {
  // The delay lets a normal shutdown end this process first.
  const onLost = (error) => setTimeout(() => fail(error ?? 'A client was disconnected'), 5000)
  return socket.on('error', onLost).on('end', onLost)
}

class Counter {
  count = 0
  #padding

  constructor(padding) {
    this.#padding = padding
  }

  read(bytes) {
    for (let at = bytes.indexOf(MARK_BYTE); at !== -1; at = bytes.indexOf(MARK_BYTE, at + this.#padding)) {
      this.count++
    }
  }

  reset() {
    this.count = 0
  }
}

/** Also records when each event arrives. */
class Probe {
  count = 0
  arrivals = new Map()
  #incomplete = ''

  read(bytes) {
    const now = performance.now()
    const text = this.#incomplete + bytes.toString('latin1')
    let at = text.indexOf(MARK)
    for (; at !== -1 && at + DIGITS < text.length; at = text.indexOf(MARK, at + 1)) {
      this.arrivals.set(Number(text.slice(at + 1, at + 1 + DIGITS)), now)
      this.count++
    }
    this.#incomplete = at === -1 ? '' : text.slice(at)
  }

  reset() {
    this.count = 0
    this.arrivals.clear()
  }
}
