/** Server heap per idle HTTP/1.1 client, after the response headers have been sent. */

import { once } from 'node:events'
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { EventBus } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { forkCompanion, retainedMemory } from './harness/tools.mjs'

const bus = { name: '1,000 clients', create: createBusHandler, count: 1000 }
const bare = { name: 'Bare response', create: createBareHandler, count: 1000 }

export default {
  section: 'Memory',
  sampling: { rounds: 1, warmups: 1, samples: 3 },
  execArgv: ['--expose-gc'],
  prepare,
  rows: [
    {
      title: '1,000 idle SSE clients, heap each',
      unit: 'B',
      subject: bus,
      baselines: [bare],
      isHeadline: true,
    },
    {
      title: '… 10,000 clients',
      unit: 'B',
      subject: { ...bus, name: '10,000 clients', count: 10_000 },
      baselines: [bus, { ...bare, count: 10_000 }],
    },
  ],
}

/** Node holds on to a closed connection for some 200 ms. */
const REST_MS = 500

async function prepare({ create, count }) {
  const server = createServer(create(count)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const clients = forkCompanion({
    file: import.meta.url,
    main: runClients,
    options: { port: server.address().port },
  })

  /** Opens or closes connections until there are `wanted`. */
  async function setClients(wanted) {
    clients.send(wanted)
    await once(clients, 'message')
    while ((await connections(server)) !== wanted) await setTimeout(1)
    await setTimeout(REST_MS)
  }

  // The first connections absorb one-time allocations.
  await setClients(100)
  await setClients(0)

  return {
    async sample() {
      const before = retainedMemory().heapUsed
      await setClients(count)
      const bytes = retainedMemory().heapUsed - before
      await setClients(0)
      return bytes / count
    },
  }
}

const connections = (server) =>
  new Promise((resolve, reject) =>
    server.getConnections((error, count) => (error ? reject(error) : resolve(count))),
  )

function createBusHandler(maxSubscribers) {
  const bus = new EventBus({ maxSubscribers })
  return (req, res) => serveSse(bus, req, res)
}

function createBareHandler() {
  const responses = []
  return (_req, res) => {
    res.writeHead(200, {
      'Content-Type': 'text/event-stream',
      'Cache-Control': 'no-cache, no-transform',
      'X-Accel-Buffering': 'no',
    })
    res.write('retry: 3000\n\n')
    responses.push(res)
  }
}

/** Keeps as many connections open as the last message asked for. */
export async function runClients({ port }) {
  const clients = []

  process.on('message', async (count) => {
    for (const client of clients.splice(count)) client.destroy()
    while (clients.length < count) {
      // In turns of a hundred, which is less than the server's backlog.
      const next = Array.from({ length: Math.min(100, count - clients.length) }, open)
      clients.push(...(await Promise.all(next)))
    }
    process.send('ready')
  })

  /** Settles when the response has begun. */
  async function open() {
    const socket = connect(port, '127.0.0.1')
    socket.write('GET / HTTP/1.1\r\nHost: bench\r\nAccept: text/event-stream\r\n\r\n')
    await once(socket, 'data')
    socket.resume()
    return socket
  }
}
