/** What a client of a broadcast receives across each failure. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { retainedMemory } from '../harness/tools.mjs'
import { libraries } from './broadcasters.mjs'
import { startTcpProxy } from './proxies.mjs'
import { forkServer, listen, PATIENCE_S, secondsUntil, until } from './support.mjs'

const HISTORY = { events: 1000, ms: 120_000 }
const SHORT_HISTORY = { events: 5, ms: 1000 }
const MISSED = Array.from({ length: 10 }, (_, index) => `missed ${index}`)
const OUTAGE_MS = 3000
/** Lets Socket.IO upgrade to a WebSocket, and a server subscribe after it has sent its headers. */
const SETTLE_MS = 1000
const FLOOD = { bursts: 200, events: 100, bytes: 10_000 }

export { libraries }
export const scenarios = {
  'Events published during a disconnect': (name) => outage(name),
  'Disconnect before the first event': (name) => outage(name, { earlier: 0 }),
  'Disconnect outlasts the history': (name) => outage(name, { history: SHORT_HISTORY }),
  'Server restarts without history': (name) => outage(name, { restarts: true }),
  'Proxy briefly returns 502': (name) => outage(name, { failure: 'respondWith502' }),
  'Time to detect a dead connection': deadConnection,
  'Extra server memory for one stalled client': stalledClient,
}

async function outage(name, { earlier = 10, history = HISTORY, failure = 'disconnect', restarts } = {}) {
  let server = await startServer(name, history)
  const proxy = await startTcpProxy(server.port)
  const received = []
  const client = await startClient(name, proxy.url, (data) => received.push(data))
  for (let count = 1; count <= earlier; count++) {
    server.publish('earlier')
    await until(() => received.length === count)
  }

  proxy[failure]()
  await sleep(OUTAGE_MS)
  for (const [index, data] of MISSED.entries()) {
    if (restarts && index === MISSED.length / 2) server = await startServer(name, history)
    server.publish(data)
  }
  await until(() => proxy.refusals() > 0)
  proxy.restore(server.port)

  await until(() => client.opens > 1 || client.hasQuit)
  if (client.hasQuit) return 'Client gives up'
  await sleep(SETTLE_MS)
  server.publish('live')
  await until(() => received.includes('live'))

  const replayed = received.slice(earlier, -1)
  const kept = MISSED.filter((data) => replayed.includes(data))
  if (replayed.join() !== kept.join()) return 'Repeated or reordered'
  const lost = MISSED.length - kept.length
  if (lost === 0) return client.sawGap ? 'Delivered, but a loss is reported' : 'Delivered'
  return `${lost === MISSED.length ? 'All' : lost} lost, ${client.sawGap ? 'reported' : 'silently'}`
}

async function deadConnection(name) {
  const server = await startServer(name, HISTORY)
  const proxy = await startTcpProxy(server.port)
  const client = await startClient(name, proxy.url)
  server.publish('earlier')
  await until(() => client.events === 1)
  proxy.freeze()
  const seconds = await secondsUntil(() => client.hasDropped || client.hasQuit)
  return seconds === undefined ? `Undetected after ${PATIENCE_S} s` : `${Math.round(seconds)} s`
}

/** Floods take turns, so that they leave a core to the scenarios that measure time. */
let lastFlood = sleep(10_000)

function stalledClient(name) {
  lastFlood = lastFlood.then(() => flood(name))
  return lastFlood
}

/** Compares the server's heap and buffers before and after the stalled client disconnects, which leaves out the history. */
async function flood(name) {
  const { child, port } = await forkServer(import.meta.url, floodServer, { name })
  const proxy = await startTcpProxy(port)
  await startClient(name, proxy.url)
  proxy.freeze()
  let onEvent
  const healthy = await startClient(name, `http://127.0.0.1:${port}`, () => onEvent())
  for (let burst = 1; burst <= FLOOD.bursts; burst++) {
    await new Promise((resolve) => {
      onEvent = () => healthy.events === burst * FLOOD.events && resolve()
      child.send('publish')
    })
  }
  async function measure() {
    child.send('measure')
    const [bytes] = await once(child, 'message')
    return bytes
  }
  const before = await measure()
  proxy.disconnect()
  await sleep(SETTLE_MS)
  const after = await measure()
  child.kill()
  return `${Math.round((before - after) / 1e6)} MB`
}

export async function floodServer({ name }) {
  const { port, publish } = await startServer(name, HISTORY)
  process.on('message', (command) => {
    if (command === 'publish') {
      for (let i = 0; i < FLOOD.events; i++) publish(randomBytes(FLOOD.bytes / 2).toString('hex'))
    } else {
      const { heapUsed, external } = retainedMemory()
      process.send(heapUsed + external)
    }
  })
  process.send(port)
}

async function startServer(name, history) {
  const server = createServer()
  const publish = libraries[name].serve(server, history)
  return { publish, port: await listen(server) }
}

async function startClient(name, url, onEvent = () => {}) {
  const client = { opens: 0, events: 0, hasDropped: false, sawGap: false, hasQuit: false }
  libraries[name].connect(url, {
    open: () => void client.opens++,
    event(data) {
      client.events++
      onEvent(data)
    },
    drop: () => Object.assign(client, { hasDropped: true }),
    gap: () => Object.assign(client, { sawGap: true }),
    quit: () => Object.assign(client, { hasQuit: true }),
  })
  await until(() => client.opens > 0)
  await sleep(SETTLE_MS)
  return client
}
