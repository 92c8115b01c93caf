/**
 * Heap and buffers retained by a full default ring after an SSE client has received every event. One character outside Latin-1
 * makes V8 store a whole string with two bytes per character.
 */

import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { connectBus } from '../dist/client.js'
import { EventBus } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { createSqliteBus } from '../dist/sqlite.js'
import { BYTE_LIMITS, forkCompanion, retainedMemory, temporaryDatabase } from './harness/tools.mjs'

const ascii = { name: 'ASCII', prefix: 'abcd' }
const inMegabytes = ({ bytes }) => bytes / 1e6
const againstJson = ({ bytes, jsonBytes }) => bytes / jsonBytes

export default {
  section: 'Memory',
  sampling: { rounds: 1, warmups: 0, samples: 1 },
  execArgv: ['--expose-gc'],
  prepare,
  rows: [
    {
      title: 'Full ring of 8,000 ASCII events of 10 KB, served over SSE, heap and buffers',
      unit: 'MB',
      subject: ascii,
      pick: inMegabytes,
    },
    {
      title: '… with one emoji each',
      unit: 'MB',
      subject: { name: 'Emoji', prefix: '🙂' },
      pick: inMegabytes,
    },
    {
      title: 'Retained ASCII event of 10 KB with a client, against its JSON',
      unit: '×',
      subject: ascii,
      pick: againstJson,
    },
    {
      title: '… with byte limits',
      unit: '×',
      subject: { ...ascii, name: 'Byte limits', limits: BYTE_LIMITS },
      pick: againstJson,
    },
    {
      title: '… with SQLite',
      unit: '×',
      subject: { ...ascii, name: 'SQLite', isStored: true },
      pick: againstJson,
    },
  ],
}

const EVENTS = 8000
const TEXT_BYTES = 10_000

async function prepare(options) {
  return { sample: () => sample(options) }
}

async function sample({ prefix, limits, isStored }) {
  const options = { ringSize: EVENTS, ...limits }
  const bus = isStored ? await openSqlite(options) : new EventBus(options)
  const server = createServer((req, res) => serveSse(bus, req, res)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = forkCompanion({
    file: import.meta.url,
    main: runClient,
    options: { port: server.address().port },
  })
  await once(client, 'message')

  let jsonBytes = 0
  const before = retainedMemory()
  for (let id = 1; id <= EVENTS; id++) {
    const filler = randomBytes((TEXT_BYTES - Buffer.byteLength(prefix)) / 2).toString('hex')
    // Parsing gives each event its own flat string, like data from a network.
    const event = await bus.publish({ type: 'chunk', data: JSON.parse(`{"text":"${prefix}${filler}"}`) })
    jsonBytes += Buffer.byteLength(JSON.stringify(event))
    const [received] = await once(client, 'message')
    if (received.id !== id || received.bytes !== TEXT_BYTES)
      throw new Error(`expected event ${id}, got ${JSON.stringify(received)}`)
  }
  const after = retainedMemory()
  return { bytes: after.heapUsed + after.arrayBuffers - before.heapUsed - before.arrayBuffers, jsonBytes }
}

async function openSqlite(options) {
  const { default: Database } = await import('libsql')
  return createSqliteBus({ database: new Database(temporaryDatabase()), key: 'bus', ...options })
}

export async function runClient({ port }) {
  const frames = connectBus(`http://127.0.0.1:${port}/`, { onOpen: () => process.send('ready') })
  for await (const { id, type, data } of frames) {
    if (type === 'chunk') process.send({ id, bytes: Buffer.byteLength(data.text) })
  }
}
