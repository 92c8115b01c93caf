/**
 * Server CPU time (user and system, all threads) per delivery of a 200-byte event to many clients, against the limit of Node.js
 * and the fastest peers.
 *
 * Every server gets its events by POST, since nchan takes them no other way. The next one is posted when all clients have checked
 * the previous one, so a server cannot look cheap by buffering.
 */

import { once } from 'node:events'
import { Agent, createServer, request } from 'node:http'
import { connect } from 'node:net'
import { EventBus } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { startNchan } from './harness/nchan-server.mjs'
import { fail, forkCompanion } from './harness/tools.mjs'

const bus = { name: '1,000 clients', start: nodeServer(serveBus) }
const socketWrite = { name: 'Bare `socket.write` (not chunked)', start: nodeServer(writeToSockets) }
const large = { clients: 10_000, events: 2 }

export default {
  section: 'HTTP',
  sampling: { rounds: 3, warmups: 5, samples: 7 },
  options: { clients: 1000, events: 20 },
  prepare,
  rows: [
    {
      title: '`serveSse` to 1,000 clients, CPU per delivery',
      unit: 'µs',
      subject: bus,
      baselines: [
        { name: 'Bare `res.write`', start: nodeServer(writeToResponses) },
        socketWrite,
        { name: 'nchan', start: startNchan },
        { name: '`ws` (cannot replay)', start: nodeServer(sendToWebSockets), upgrades: true },
      ],
    },
    {
      title: '… to 10,000 clients',
      unit: 'µs',
      subject: { ...bus, ...large, name: '10,000 clients' },
      baselines: [bus, { ...socketWrite, ...large }],
    },
  ],
}

const EPOCH = 'benchmarkepoch'
/** An event's data is this mark, its number in eight digits, and the padding. */
const MARK = '^'
const DIGITS = 8
const PADDING = ''.padEnd(150, 'the quick brown fox jumps over the lazy dog and ')

async function prepare({ start, clients, events, upgrades }) {
  const { port, cpuUs } = await start({ clients })
  const companion = forkCompanion({
    file: import.meta.url,
    main: runClients,
    options: { port, clients, upgrades },
  })
  await once(companion, 'message')

  return {
    async sample() {
      const before = cpuUs()
      companion.send(events)
      await once(companion, 'message')
      return (cpuUs() - before) / (events * clients)
    },
  }
}

/** `create` returns a function that publishes, and one that takes a subscriber's request. */
function nodeServer(create) {
  return async ({ clients }) => {
    const server = createServer({ keepAliveTimeout: 0 })
    const { publish, subscribe } = await create({ server, clients })
    server.on('request', (req, res) => {
      if (req.method === 'GET') return subscribe(req, res)
      let body = ''
      req.on('data', (text) => {
        body += text
      })
      req.on('end', () => {
        publish(JSON.parse(body))
        res.end()
      })
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const cpuUs = () => {
      const { user, system } = process.cpuUsage()
      return user + system
    }
    return { port: server.address().port, cpuUs }
  }
}

function serveBus({ clients }) {
  const bus = new EventBus({ epoch: EPOCH, maxSubscribers: clients })
  return { publish: (input) => bus.publish(input), subscribe: (req, res) => serveSse(bus, req, res) }
}

/** Node's floor: the same bytes as `serveSse`, encoded once, and with the same chunked coding. */
function writeToResponses() {
  return writeBare((res) => res)
}

/** Bypasses the response, and so saves the chunked coding, by which a client tells a crash from the end of a stream. */
function writeToSockets() {
  return writeBare((res) => {
    res.useChunkedEncodingByDefault = false
    return res.socket
  })
}

function writeBare(outputOf) {
  const outputs = []
  let id = 0
  return {
    publish({ type, data }) {
      const json = JSON.stringify({ id: ++id, v: 1, type, data })
      const bytes = Buffer.from(`id: ${EPOCH}:${id}\nevent: ${type}\ndata: ${json}\n\n`)
      for (const output of outputs) output.write(bytes)
    },
    subscribe(_req, res) {
      outputs.push(outputOf(res))
      res.writeHead(200, { 'content-type': 'text/event-stream' }).write('retry: 3000\n\n')
    },
  }
}

async function sendToWebSockets({ server }) {
  const { WebSocketServer } = await import('ws')
  const { clients } = new WebSocketServer({ server })
  let id = 0
  return {
    publish({ type, data }) {
      const bytes = Buffer.from(JSON.stringify({ id: ++id, v: 1, type, data }))
      for (const client of clients) client.send(bytes, { binary: false })
    },
  }
}

/** Opens the clients, then publishes as many events as each message asks for. */
export async function runClients({ port, clients, upgrades }) {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })
  let missing = 0
  let onDelivered

  function onEvent() {
    if (--missing === 0) onDelivered()
    else if (missing < 0) fail('a client received an event that was not published')
  }

  async function publish(number) {
    const delivered = new Promise((resolve) => {
      missing = clients
      onDelivered = resolve
    })
    const data = MARK + `${number}`.padStart(DIGITS, '0') + PADDING
    const post = request({ host: '127.0.0.1', port, method: 'POST', agent })
    const [response] = await once(post.end(JSON.stringify({ type: 'tick', data })), 'response')
    if (response.statusCode >= 300) fail(`publishing failed with status ${response.statusCode}`)
    response.resume()
    await delivered
  }

  for (let opened = 0; opened < clients; opened += 100) {
    // In turns of a hundred, which is less than the server's backlog.
    await Promise.all(Array.from({ length: 100 }, () => openClient({ port, upgrades, onEvent })))
  }
  let published = 0
  process.on('message', async (events) => {
    for (let n = 0; n < events; n++) await publish(++published)
    process.send('delivered')
  })
  process.send('ready')
}

const UPGRADE = [
  'Connection: Upgrade',
  'Upgrade: websocket',
  'Sec-WebSocket-Version: 13',
  'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==',
].join('\r\n')

/** A raw socket that finds the events in any framing, and checks that each is whole and the next one. */
async function openClient({ port, upgrades, onEvent }) {
  const socket = connect(port, '127.0.0.1').setEncoding('latin1')
  socket.write(`GET / HTTP/1.1\r\nHost: bench\r\n${upgrades ? UPGRADE : 'Accept: text/event-stream'}\r\n\r\n`)
  const [head] = await once(socket, 'data')
  if (!/^HTTP\/1.1 (200|101)/.test(head)) fail(`a client was refused:\n${head}`)

  const length = MARK.length + DIGITS + PADDING.length
  let last = 0
  let rest = ''
  socket.on('data', (chunk) => {
    const text = rest + chunk
    let at = text.indexOf(MARK)
    for (; at >= 0 && at + length <= text.length; at = text.indexOf(MARK, at + 1)) {
      const data = text.slice(at + MARK.length, at + length)
      if (Number(data.slice(0, DIGITS)) !== ++last || !data.endsWith(PADDING)) {
        fail(`expected event ${last}, but received ${data}`)
      }
      onEvent()
    }
    rest = at < 0 ? '' : text.slice(at)
  })
}
