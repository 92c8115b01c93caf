/** Memory per retained event in many rooms with full rings of small events, such as a model's tokens, that SSE clients have read. */

import { once } from 'node:events'
import { createServer, get } from 'node:http'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { EventBus } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { retainedMemory } from './harness/tools.mjs'

const EVENTS = 8000
const bare = { name: 'Bare array', clients: 0 }
const one = { name: 'One client', clients: 1 }
const live = ({ heapUsed, arrayBuffers }) => heapUsed + arrayBuffers

export default {
  section: 'Memory',
  sampling: { rounds: 1, warmups: 0, samples: 1 },
  execArgv: ['--expose-gc'],
  options: { roomCount: 50, textLength: 12 },
  prepare: async (options) => ({ sample: () => sample(options) }),
  rows: [
    {
      title: 'Retained 76-byte event in 50 full rooms with a client each, heap and buffers',
      subject: one,
      pick: live,
      baselines: [bare],
    },
    { title: '… resident memory', subject: one, pick: ({ rss }) => rss, baselines: [bare] },
    {
      title: '… heap and buffers with two clients each',
      subject: { name: 'Two clients', clients: 2 },
      pick: live,
      baselines: [bare],
    },
    {
      title: 'Retained 760-byte event, heap and buffers',
      subject: { ...one, name: 'Larger', textLength: 696 },
      pick: live,
      baselines: [{ ...bare, textLength: 696 }],
    },
  ].map((row) => ({ ...row, unit: 'bytes' })),
}

function bareRoom() {
  const events = []
  return { publish: ({ type, data }) => events.push({ id: events.length + 1, v: 1, type, data }) }
}

async function settledMemory() {
  retainedMemory()
  // Shared encodings expire, and V8 returns pages to the system.
  await sleep(600)
  return retainedMemory()
}

async function sample({ roomCount, clients, textLength }) {
  const rooms = Array.from({ length: roomCount }, () => (clients > 0 ? new EventBus() : bareRoom()))
  const server = createServer((req, res) => serveSse(rooms[req.url.slice(1)], req, res))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  for (let client = 0; client < clients * roomCount; client++) {
    const [response] = await once(
      get(`http://127.0.0.1:${server.address().port}/${client % roomCount}`),
      'response',
    )
    response.resume()
  }

  const before = await settledMemory()
  for (let index = 0; index < EVENTS; index++) {
    const json = JSON.stringify({ type: 'chunk', data: { index, text: `${index}`.padEnd(textLength, 'x') } })
    // Parsing gives each event its own objects, like data from a network.
    for (const room of rooms) room.publish(JSON.parse(json))
    if (index % 8 === 0) await nextTurn()
  }
  const after = await settledMemory()
  const readers = rooms.flatMap((room) => room.stats?.().subscribers ?? [])
  if (readers.filter(({ lastDeliveredId }) => lastDeliveredId === EVENTS).length !== clients * roomCount) {
    throw new Error('A client has not read every event')
  }
  return Object.fromEntries(
    Object.keys(after).map((key) => [key, (after[key] - before[key]) / EVENTS / roomCount]),
  )
}
