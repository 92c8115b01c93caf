/** Many logs that a process opens at the same moment on a distant PostgreSQL. It is connected already, through one open bus. */

import pg from 'pg'
import { resumable } from '../dist/fetch.js'
import { createPostgresBus } from '../dist/postgres.js'
import { startDeferredDelayProxy } from './harness/delay-proxy.mjs'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { quantileOf } from './harness/statistics.mjs'

const ROOMS = 2000
const RESPONSES = 100
const SHARED = { section: 'PostgreSQL', sampling: { rounds: 1, warmups: 1, samples: 5 } }

const rooms = { name: 'rooms' }
const responses = { name: 'responses' }

export default [
  {
    ...SHARED,
    prepare: prepareRooms,
    rows: [
      {
        title: 'Opening 2,000 new rooms at once, 20 ms round trip',
        unit: 's',
        subject: rooms,
        pick: ([first]) => first,
      },
      { title: '… existing rooms', unit: 's', subject: rooms, pick: ([, second]) => second },
    ],
  },
  {
    ...SHARED,
    prepare: prepareResponses,
    rows: [
      {
        title: 'Median first byte of 100 responses that start together, 70 ms round trip, already connected',
        unit: 's',
        subject: responses,
        pick: ({ seconds }) => seconds,
      },
      { title: '… refused', unit: 'responses', subject: responses, pick: ({ refused }) => refused },
    ],
  },
]

async function connect(roundTripMs, options) {
  const proxy = await startDeferredDelayProxy((await startPrivatePostgres()).url, roundTripMs)
  const pool = new pg.Pool({ connectionString: proxy.url })
  const open = (key) => createPostgresBus({ pool, key, ...options })
  await open('keeps the connections')
  await proxy.startDelay()
  return open
}

const secondsSince = (start) => (performance.now() - start) / 1000

async function prepareRooms() {
  const open = await connect(20)
  let round = 0
  async function openAll() {
    const start = performance.now()
    const buses = await Promise.all(Array.from({ length: ROOMS }, (_, n) => open(`${round}:${n}`)))
    const seconds = secondsSince(start)
    await Promise.all(buses.map((bus) => bus.close()))
    return seconds
  }
  async function sample() {
    round++
    return [await openAll(), await openAll()]
  }
  return { sample }
}

async function prepareResponses() {
  const open = await connect(70, { ttlMs: 600_000 })
  let count = 0
  async function sample() {
    const chat = resumable(() => new Response('hello'), {
      open,
      ownerOf: () => 'user',
      nameOf: ({ url }) => url,
    })
    const start = performance.now()
    async function ask() {
      const headers = { 'idempotency-key': `key-${++count}` }
      const response = await chat(new Request(`http://localhost/chat/${count}`, { method: 'POST', headers }))
      return { seconds: secondsSince(start), text: await response.text() }
    }
    const results = await Promise.all(Array.from({ length: RESPONSES }, ask))
    await chat.drain(0)
    const times = results.map(({ seconds }) => seconds)
    return { seconds: quantileOf(times, 0.5), refused: results.filter(({ text }) => text !== 'hello').length }
  }
  return { sample }
}
