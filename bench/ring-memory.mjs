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
import { forkCompanion, retainedMemory } from './harness/tools.mjs'

export default {
  section: 'Memory',
  sampling: { rounds: 1, warmups: 0, samples: 1 },
  execArgv: ['--expose-gc'],
  prepare,
  rows: [
    {
      title: 'Full ring of 8,000 ASCII events of 10 KB, served over SSE, heap and buffers',
      unit: 'MB',
      subject: { name: 'ASCII', prefix: 'abcd' },
    },
    { title: '… with one emoji each', unit: 'MB', subject: { name: 'Emoji', prefix: '🙂' } },
  ],
}

const EVENTS = 8000
const TEXT_BYTES = 10_000

async function prepare({ prefix }) {
  return { sample: () => sample(prefix) }
}

async function sample(prefix) {
  const bus = new EventBus({ ringSize: EVENTS })
  const server = createServer((req, res) => serveSse(bus, req, res)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = forkCompanion({
    file: import.meta.url,
    main: runClient,
    options: { port: server.address().port },
  })
  await once(client, 'message')

  const before = retainedMemory()
  for (let id = 1; id <= EVENTS; id++) {
    const filler = randomBytes((TEXT_BYTES - Buffer.byteLength(prefix)) / 2).toString('hex')
    // Parsing gives each event its own flat string, like data from a network.
    bus.publish({ type: 'chunk', data: JSON.parse(`{"text":"${prefix}${filler}"}`) })
    const [received] = await once(client, 'message')
    if (received.id !== id || received.bytes !== TEXT_BYTES)
      throw new Error(`expected event ${id}, got ${JSON.stringify(received)}`)
  }
  const after = retainedMemory()
  return (after.heapUsed + after.arrayBuffers - before.heapUsed - before.arrayBuffers) / 1e6
}

export async function runClient({ port }) {
  const frames = connectBus(`http://127.0.0.1:${port}/`, { onOpen: () => process.send('ready') })
  for await (const { id, type, data } of frames) {
    if (type === 'chunk') process.send({ id, bytes: Buffer.byteLength(data.text) })
  }
}
