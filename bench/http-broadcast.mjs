/**
 * Server CPU time (user and system, all threads) per event delivered to 100 HTTP/1.1 clients.
 *
 * Each event contains one `~`, which the clients count regardless of chunk boundaries. The next burst is published only after all
 * clients have received the previous one, so a server cannot look cheap by buffering. Every contender pays for reading that
 * one-byte acknowledgment. A burst is published in one turn of the event loop.
 */

import { once } from 'node:events'
import { createServer } from 'node:http'
import { connect, createServer as createSocketServer } from 'node:net'
import { resumable } from '../dist/fetch.js'
import { EventBus } from '../dist/index.js'
import { serveSse, toNodeHandler } from '../dist/node.js'
import { createSqliteBus } from '../dist/sqlite.js'
import { BYTE_LIMITS, fail, forkCompanion, temporaryDatabase } from './harness/tools.mjs'

const bus = { name: 'In memory', create: createBus }
const limitedBus = { name: 'Byte limits', create: createBus, limits: BYTE_LIMITS }
const bareWrite = { name: 'Bare `res.write`', create: createBareWrite }
const betterSse = { name: 'better-sse (cannot replay)', create: createBetterSse }

export default [
  {
    section: 'HTTP',
    sampling: { rounds: 2, warmups: 3, samples: 7 },
    options: { burst: 1, bursts: 150 },
    prepare,
    rows: [
      {
        title: '`serveSse` to 100 clients, CPU per delivery',
        unit: 'µs',
        subject: bus,
        baselines: [bareWrite, betterSse],
      },
      { title: '… with byte limits', unit: 'µs', subject: limitedBus, baselines: [bareWrite] },
      {
        title: '… with SQLite',
        unit: 'µs',
        subject: { name: 'SQLite', create: createSqlite },
        baselines: [bus],
      },
    ],
  },
  {
    section: 'HTTP',
    sampling: { rounds: 2, warmups: 3, samples: 7 },
    options: { burst: 16, bursts: 40 },
    prepare,
    rows: [
      {
        title: '`serveSse` in bursts of 16, CPU per delivery',
        unit: 'µs',
        subject: bus,
        baselines: [bareWrite, betterSse],
      },
      { title: '… with byte limits', unit: 'µs', subject: limitedBus, baselines: [bareWrite] },
    ],
  },
  {
    section: 'HTTP',
    sampling: { rounds: 2, warmups: 3, samples: 7 },
    options: { create: createFetchHandler, burst: 1, bursts: 150 },
    prepare,
    rows: [
      {
        title: '`resumable`, 100 responses, CPU per chunk',
        unit: 'µs',
        subject: { name: 'resumable', isResumable: true },
        baselines: [{ name: 'Plain handler' }],
      },
    ],
  },
]

const CLIENTS = 100
// The length of a generated epoch, fixed so that all contenders write the same ids.
const EPOCH = 'benchmarkepoch'

async function prepare({ create, burst, bursts, ...options }) {
  const contender = await create({ epoch: EPOCH, data: payload(), ...options })

  let opened = 0
  const server = createServer((req, res) => {
    contender.handle(req, res)
    opened++
  }).listen(0, '127.0.0.1')
  const acknowledgements = createSocketServer().listen(0, '127.0.0.1')
  await Promise.all([once(server, 'listening'), once(acknowledgements, 'listening')])

  forkCompanion({
    file: import.meta.url,
    main: runClients,
    options: {
      clients: CLIENTS,
      burst,
      epoch: EPOCH,
      port: server.address().port,
      acknowledgementPort: acknowledgements.address().port,
    },
  })

  const [socket] = await once(acknowledgements, 'connection')
  socket.setNoDelay(true)
  let acknowledged
  socket.on('data', () => acknowledged())
  // The first byte says that every client has its response headers.
  await new Promise((resolve) => {
    acknowledged = resolve
  })
  if (opened !== CLIENTS) throw new Error(`${opened} responses opened`)

  async function run(count) {
    for (let i = 0; i < count; i++) {
      const all = new Promise((resolve) => {
        acknowledged = resolve
      })
      for (let event = 0; event < burst; event++) contender.publish()
      await all
    }
  }

  return {
    async sample() {
      contender.prebuild?.(bursts * burst)
      const before = process.cpuUsage()
      await run(bursts)
      const { user, system } = process.cpuUsage(before)
      return (user + system) / (bursts * burst * CLIENTS)
    },
  }
}

/** Makes an envelope of about 200 bytes, with the one `~` that the clients count. */
function payload() {
  return {
    session: 's-42',
    text: '~'.padEnd(128, 'the quick brown fox jumps over the lazy dog and '),
    done: false,
  }
}

function serve({ bus, data }) {
  return {
    handle: (req, res) => serveSse(bus, req, res),
    publish: () => bus.publish({ type: 'tick', data }),
  }
}

function createBus({ epoch, data, limits }) {
  return serve({ bus: new EventBus({ epoch, ...limits }), data })
}

async function createSqlite({ epoch, data }) {
  const { default: Database } = await import('libsql')
  const database = new Database(temporaryDatabase())
  createSqliteBus({ database, key: 'bus' }).close()
  // The clients look for this epoch. A SQLite bus generates its own.
  database.prepare('UPDATE resumable_bus_logs SET epoch = ?').run(epoch)
  const bus = createSqliteBus({ database, key: 'bus' })
  return serve({ bus, data })
}

/** Writes the same bytes as the others, from buffers built before timing starts. */
function createBareWrite({ epoch, data }) {
  const responses = []
  const built = []
  let id = 0

  return {
    handle(_req, res) {
      res.writeHead(200, {
        'Content-Type': 'text/event-stream',
        'Cache-Control': 'no-cache, no-transform',
        'X-Accel-Buffering': 'no',
      })
      res.write('retry: 3000\n\n')
      responses.push(res)
    },

    prebuild(count) {
      while (built.length < id + count) {
        const event = { id: built.length + 1, v: 1, type: 'tick', data }
        built.push(Buffer.from(`id: ${epoch}:${event.id}\nevent: tick\ndata: ${JSON.stringify(event)}\n\n`))
      }
    },

    publish() {
      const frame = built[id]
      built[id++] = undefined
      for (let i = 0; i < responses.length; i++) responses[i].write(frame)
    },
  }
}

async function createBetterSse({ epoch, data }) {
  const { createChannel, createSession } = await import('better-sse')
  const channel = createChannel()
  let id = 0

  return {
    async handle(req, res) {
      channel.register(await createSession(req, res))
    },
    // The same envelope and the same id as the others write; without an id it would draw a UUID per event.
    publish() {
      const event = Object.freeze({ id: ++id, v: 1, type: 'tick', data })
      channel.broadcast(event, 'tick', { eventId: `${epoch}:${id}` })
    },
  }
}

function createFetchHandler({ epoch, data, isResumable }) {
  const responses = []
  const built = []
  const encoder = new TextEncoder()
  let id = 0

  function handler() {
    const body = new ReadableStream({ start: (controller) => void responses.push(controller) })
    return new Response(body, { headers: { 'content-type': 'text/event-stream' } })
  }

  const wrapped = resumable(handler)
  let runs = 0
  const handle = toNodeHandler(
    isResumable
      ? ({ url }) => {
          // As `resumingFetch` asks for it.
          const headers = { 'idempotency-key': `${++runs}`, 'resumable-run': 'start 0123456789abcdef' }
          return wrapped(new Request(url, { headers }))
        }
      : handler,
  )

  return {
    handle,

    prebuild(count) {
      while (built.length < id + count) {
        const event = { id: built.length + 1, v: 1, type: 'tick', data }
        const block = `id: ${epoch}:${event.id}\nevent: tick\ndata: ${JSON.stringify(event)}\n\n`
        built.push(block)
      }
    },

    publish() {
      const block = built[id]
      built[id++] = undefined
      // Real responses differ, so each is encoded separately.
      for (const response of responses) response.enqueue(encoder.encode(block))
    },
  }
}

/** Raw sockets that count events and acknowledge each burst. */
export async function runClients({ clients, burst, epoch, port, acknowledgementPort }) {
  const MARK = '~'.charCodeAt(0)
  // The first events of each client are parsed and checked; the rest are counted.
  const CHECKED = 3 * burst

  const acknowledgement = connect(acknowledgementPort, '127.0.0.1')
  await once(acknowledgement, 'connect')
  acknowledgement.setNoDelay(true)

  let total = 0
  let target = clients * burst
  let opened = 0

  for (let client = 0; client < clients; client++) {
    let seen = 0
    let text = ''
    let head = false
    const socket = connect({
      port,
      host: '127.0.0.1',
      onread: {
        buffer: Buffer.alloc(64 * 1024),
        callback(length, buffer) {
          let count = 0
          for (let at = buffer.indexOf(MARK); at !== -1 && at < length; at = buffer.indexOf(MARK, at + 1))
            count++
          if (seen < CHECKED) {
            text += buffer.latin1Slice(0, length)
            if (!head && text.includes('\r\n\r\n')) {
              head = true
              if (++opened === clients) setTimeout(() => acknowledgement.write('.'), 100)
            }
            if (seen + count >= CHECKED) check(client, text)
          }
          seen += count
          counted(count)
          return true
        },
      },
    })
    socket.write('GET / HTTP/1.1\r\nHost: bench\r\nAccept: text/event-stream\r\n\r\n')
    // The delay lets a normal shutdown end this process first.
    socket.on('close', () =>
      setTimeout(() => fail(`client ${client} disconnected after ${seen} events`), 1000),
    )
  }

  function counted(count) {
    total += count
    if (total < target) return
    if (total > target) fail(`${total - target} frames too many`)
    target += clients * burst
    acknowledgement.write('.')
  }

  /** The first events of this client: each cursor and each envelope, in order, once. Field order is the server's own. */
  function check(client, text) {
    const cursors = [...text.matchAll(/^id: ?(\S+:\d+)\n(?:event: ?tick\n)?data: ?\{/gm)].map(
      ([, cursor]) => cursor,
    )
    const ids = [...text.matchAll(/^data: ?\{"id":(\d+),"v":1,"type":"tick","data":\{.*\}\}\n\n/gm)].map(
      ([, id]) => id,
    )
    const names = [...text.matchAll(/^event: ?tick$/gm)]
    let right = 0
    while (ids[right] === `${right + 1}` && cursors[right] === `${epoch}:${right + 1}`) right++
    if (right < CHECKED || right !== ids.length || right !== cursors.length || right !== names.length) {
      fail(`client ${client}: ${right} of ${CHECKED} events are right in\n${text.slice(0, 2000)}`)
    }
  }
}
