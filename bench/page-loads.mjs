/** A chat's page asks for the response in progress, in another process than the one that responds. */

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { createClient } from 'redis'
import { createResumableStreamContext } from 'resumable-stream/generic'
import { resumable } from '../dist/fetch.js'
import { createPostgresBus } from '../dist/postgres.js'
import { createRedisBus } from '../dist/redis.js'
import { startDelayProxy } from './harness/delay-proxy.mjs'
import { startPrivatePostgres } from './harness/postgres-server.mjs'
import { startOwnRedis } from './harness/redis-server.mjs'
import { ROUND_TRIP_MS } from './harness/response-load.mjs'

const TTL_MS = 600_000
const TEXT = 'word '.repeat(400)
/** Lets the writer store its batch, and the last request close its logs. */
const SETTLE_MS = 300

const contenders = {
  subject: { name: '`resumable` on Redis', start: startOwnRedis, connect: onRedis },
  baselines: [
    { name: 'resumable-stream (stores no tokens)', start: startOwnRedis, connect: withResumableStream },
    {
      name: '`resumable` on PostgreSQL',
      start: async () => (await startPrivatePostgres()).url,
      connect: onPostgres,
    },
  ],
}

const SCENES = [
  { title: 'Page load of a new chat, `resumable` on Redis', finished: 0 },
  { title: '… after 20 responses', finished: 20 },
  { title: '… after 200 responses', finished: 200 },
  { title: '… that joins a response, to its first token', finished: 0, joins: true },
]

export default {
  section: 'Many responses',
  sampling: { rounds: 1, warmups: 3, samples: 9 },
  prepare,
  rows: SCENES.map(({ title }, at) => ({ title, unit: 'ms', ...contenders, pick: (times) => times[at] })),
}

async function prepare({ start, connect }) {
  const url = await start()
  // Each has a proxy, and so connections, of its own.
  const writer = (await connect(await startDelayProxy(url, ROUND_TRIP_MS)))()
  const newReader = await connect(await startDelayProxy(url, ROUND_TRIP_MS))
  for (const [chat, { finished }] of SCENES.entries())
    for (let n = 0; n < finished; n++) await (await respond(writer, `${chat}`))()

  async function sample() {
    const times = []
    for (const [at, { joins }] of SCENES.entries()) {
      const chat = joins ? randomUUID() : `${at}`
      const finish = joins ? await respond(writer, chat) : undefined
      // A route remembers the runs that it has read.
      const reader = newReader()
      await sleep(SETTLE_MS)
      const startedAt = performance.now()
      const first = await (await reader.load(chat))?.getReader().read()
      times.push(performance.now() - startedAt)
      assert.equal(first && `${Buffer.from(first.value)}`, joins && TEXT)
      await finish?.()
    }
    return times
  }
  return { sample }
}

/** Starts a response, and returns a function that ends it. */
async function respond(writer, chat) {
  const { readable, writable } = new TransformStream()
  const model = writable.getWriter()
  void model.write(TEXT)
  const read = (await writer.start(chat, readable)).pipeTo(new WritableStream())
  return () => Promise.all([model.close(), read])
}

function onRedis(url) {
  const client = createClient({ url })
  return withResumable((key) => createRedisBus({ client, key, ttlMs: TTL_MS }))
}

function onPostgres(connectionString) {
  const pool = new pg.Pool({ connectionString })
  return withResumable((key) => createPostgresBus({ pool, key, ttlMs: TTL_MS }))
}

async function withResumable(open) {
  await open('keep-alive')
  const handler = (_, text) => new Response(text.pipeThrough(new TextEncoderStream()))
  const requestFor = (chat, init) => new Request(`http://localhost/${chat}`, init)
  return () => {
    const route = resumable(handler, { open, ownerOf: () => 'user', nameOf: ({ url }) => url })
    return {
      async start(chat, text) {
        const request = requestFor(chat, { method: 'POST', headers: { 'idempotency-key': randomUUID() } })
        return (await route(request, text)).body
      },
      async load(chat) {
        const request = requestFor(chat)
        return (await route.replay(request, request.url)).body
      },
    }
  }
}

/** It finds a stream only by ID, so the app stores each chat's last one. */
async function withResumableStream(url) {
  const [publisher, subscriber] = await Promise.all([0, 1].map(() => createClient({ url }).connect()))
  const context = createResumableStreamContext({ waitUntil: null, publisher, subscriber })
  return () => ({
    async start(chat, text) {
      const id = randomUUID()
      await publisher.set(`chat:${chat}`, id)
      return context.createNewResumableStream(id, () => text)
    },
    async load(chat) {
      const id = await publisher.get(`chat:${chat}`)
      return id && context.resumeExistingStream(id)
    },
  })
}
