/** Throughput and latency through one Redis server. All contenders store the same payloads, and readers check what they receive. */

import { once } from 'node:events'
import { createClient } from 'redis'
import { createRedisBus } from '../dist/redis.js'
import { forkCompanion, medianUs } from './harness/tools.mjs'

const bus = { name: 'Redis bus', open: openBus }
const bare = { name: 'Bare `XADD` and `XREAD`', open: openCommands }
const bareScript = { name: 'Bare `XADD` + `SPUBLISH`', open: openScript }

export default [
  {
    section: 'Redis',
    sampling: { rounds: 2, warmups: 3, samples: 7 },
    needsRedis: true,
    options: { measure: throughput, count: 20_000 },
    prepare,
    rows: [{ title: '`publish`, 500 in flight, per event', unit: 'µs', subject: bus, baselines: [bare] }],
  },
  {
    section: 'Redis',
    sampling: { rounds: 2, warmups: 3, samples: 7 },
    needsRedis: true,
    options: { measure: localLatency, count: 1000 },
    prepare,
    rows: [{ title: 'Publish-to-delivery latency', unit: 'µs', subject: bus, baselines: [bare] }],
  },
  {
    section: 'Redis',
    sampling: { rounds: 2, warmups: 3, samples: 7 },
    needsRedis: true,
    options: { measure: remoteLatency, needsEcho: true, count: 1000 },
    prepare,
    rows: [{ title: '… between processes', unit: 'µs', subject: bus, baselines: [bare, bareScript] }],
  },
  {
    section: 'Redis',
    sampling: { rounds: 2, warmups: 3, samples: 5 },
    needsRedis: true,
    options: { measure: streamDuration, count: 1000 },
    prepare,
    rows: [
      {
        title: '1,000 chunks to 10 readers',
        unit: 'ms',
        subject: bus,
        baselines: [{ name: 'resumable-stream (stores no chunks)', open: openResumableStream }],
      },
    ],
  },
]

const INPUT = { type: 'chunk', data: { text: 'x'.repeat(100) } }
const JSON_OF_INPUT = JSON.stringify({ v: 1, ...INPUT })

const chunk = (i) => `chunk ${i}: a few words of an answer `

const IN_FLIGHT = 500

async function prepare({ open, measure, count, needsEcho }) {
  const options = { url: process.env.REDIS_URL, key: `resumable-bus:bench:${process.pid}` }
  const contender = await open(options)
  if (needsEcho)
    await once(forkCompanion({ file: import.meta.url, main: contender.echo, options }), 'message')
  return { sample: () => measure(contender, count) }
}

/** `count` events, pipelined. */
async function throughput(contender, count) {
  const start = performance.now()
  for (let sent = 0; sent < count; sent += IN_FLIGHT) {
    await Promise.all(Array.from({ length: IN_FLIGHT }, () => contender.publish()))
  }
  return ((performance.now() - start) * 1000) / count
}

/** From the call to a loop of the same process, one event at a time; the median. */
function localLatency(contender, count) {
  return medianUs(count, () => contender.deliver())
}

/** Half the median round trip to another process. */
async function remoteLatency(contender, count) {
  return (await medianUs(count, () => contender.roundTrip())) / 2
}

/** A stream of `count` chunks to ten readers, from its first chunk to the last reader's end. */
async function streamDuration(contender, count) {
  const start = performance.now()
  const lengths = await contender.stream(count, 10)
  if (lengths.some((length) => length !== count)) throw new Error(`chunks read: ${lengths}`)
  return performance.now() - start
}

// Keys expire, in case the server outlives the run.
const TTL_MS = 60_000

async function openBus({ url, key }) {
  const client = createClient({ url })
  const bus = await createRedisBus({ client, key, ttlMs: TTL_MS })
  let last = bus.lastEventId
  let streams = 0
  let arrived = () => {}

  void (async () => {
    for await (const { id, type } of bus.subscribe({ maxQueued: Infinity })) {
      if (id !== ++last) throw new Error(`expected ${last}, got ${id}`)
      arrived(type)
    }
  })()

  /** Settles when an event of a type is there. */
  const arrival = (wanted) =>
    new Promise((resolve) => {
      arrived = (type) => type === wanted && resolve()
    })

  return {
    publish: () => bus.publish(INPUT),
    async deliver() {
      const delivered = arrival(INPUT.type)
      void bus.publish(INPUT)
      await delivered
    },
    echo: echoBus,
    async roundTrip() {
      const answered = arrival('answer')
      void bus.publish(INPUT)
      await answered
    },
    async stream(count, readers) {
      const own = `${key}:${++streams}`
      const writing = await createRedisBus({ client, key: own, ttlMs: TTL_MS })
      const lengths = Array.from({ length: readers }, async () => {
        let length = 0
        for await (const frame of writing.subscribe({ from: 'earliest', maxQueued: Infinity })) {
          if (frame.id !== undefined && frame.id === length + 1) length++
        }
        return length
      })
      for (let i = 0; i < count; i++) void writing.publish({ type: 'chunk', data: chunk(i) })
      await writing.end()
      const read = await Promise.all(lengths)
      await writing.close()
      return read
    },
  }
}

export async function echoBus({ url, key }) {
  const bus = await createRedisBus({ client: createClient({ url }), key })
  const events = bus.subscribe()
  process.send('ready')
  for await (const { type } of events) if (type === INPUT.type) void bus.publish({ ...INPUT, type: 'answer' })
}

const RING = '8000'

/** `write` appends to a stream, `read` waits for what comes after the last id read. */
async function commands({ url, writeKey, readKey }) {
  const writer = await createClient({ url }).connect()
  const reader = await writer.duplicate().connect()
  let last = 0
  return {
    writer,
    write: () => writer.sendCommand(['XADD', writeKey, 'MAXLEN', RING, '0-*', 'event', JSON_OF_INPUT]),
    async read() {
      const from = ['STREAMS', readKey, `0-${last}`]
      const reply = await reader.sendCommand(['XREAD', 'COUNT', '1000', 'BLOCK', '20000', ...from])
      const [entries] = Array.isArray(reply) ? reply.map(([, list]) => list) : Object.values(reply)
      for (const [id] of entries) if (id !== `0-${++last}`) throw new Error(`expected ${last}, got ${id}`)
    },
  }
}

async function openCommands({ url, key }) {
  const own = await commands({ url, writeKey: key, readKey: key })
  const there = await commands({ url, writeKey: `${key}:there`, readKey: `${key}:back` })
  for (const one of [key, `${key}:there`, `${key}:back`]) {
    await own.writer.del(one)
    // Keys expire, in case the server outlives the run.
    await own.writer.xGroupCreate(one, 'none', '0', { MKSTREAM: true })
    await own.writer.pExpire(one, 600_000)
  }

  return {
    publish: own.write,
    async deliver() {
      const delivered = own.read()
      void own.write()
      await delivered
    },
    echo: echoCommands,
    async roundTrip() {
      const answered = there.read()
      void there.write()
      await answered
    },
  }
}

export async function echoCommands({ url, key }) {
  const { read, write } = await commands({ url, writeKey: `${key}:back`, readKey: `${key}:there` })
  process.send('ready')
  for (;;) {
    await read()
    void write()
  }
}

const APPEND_AND_ANNOUNCE = `redis.call('XADD', KEYS[1], 'MAXLEN', ${RING}, '0-*', 'event', ARGV[1])
redis.call('PEXPIRE', KEYS[1], ${TTL_MS})
redis.call('SPUBLISH', KEYS[1], ARGV[1])`

/** Both processes write to one key and hear everything, as in a room. Returns the function that publishes. */
async function announcing({ url, key }, onEvent) {
  const writer = await createClient({ url }).connect()
  const listener = await writer.duplicate().connect()
  const sha = await writer.scriptLoad(APPEND_AND_ANNOUNCE)
  await listener.sSubscribe(key, (json) => onEvent(JSON.parse(json)))
  return (input) => writer.sendCommand(['EVALSHA', sha, '1', key, JSON.stringify(input)])
}

async function openScript(options) {
  let answered = () => {}
  const publish = await announcing(options, ({ type }) => type === 'answer' && answered())
  return {
    echo: echoScript,
    roundTrip: () =>
      new Promise((resolve) => {
        answered = resolve
        void publish(INPUT)
      }),
  }
}

export async function echoScript(options) {
  const publish = await announcing(options, ({ type }) => {
    if (type === INPUT.type) void publish({ ...INPUT, type: 'answer' })
  })
  process.send('ready')
}

async function openResumableStream({ url, key }) {
  const { createResumableStreamContext } = await import('resumable-stream/generic')
  const publisher = await createClient({ url }).connect()
  const subscriber = await publisher.duplicate().connect()
  const context = createResumableStreamContext({ waitUntil: null, keyPrefix: key, publisher, subscriber })
  let streams = 0

  return {
    async stream(count, readers) {
      const id = `${++streams}`
      let made = 0
      let begin
      const begun = new Promise((resolve) => {
        begin = resolve
      })
      const source = new ReadableStream({
        // The source waits until everybody reads, which is the cheaper case: nobody needs the past.
        start: () => begun,
        pull(controller) {
          if (made < count) controller.enqueue(chunk(made++))
          else controller.close()
        },
      })
      const first = await context.createNewResumableStream(id, () => source)
      const others = Array.from({ length: readers - 1 }, () => context.resumeExistingStream(id))
      const all = [first, ...(await Promise.all(others))]
      begin()
      const lengths = await Promise.all(all.map(chunksOf))
      await publisher.del(`${key}:rs:sentinel:${id}`)
      return lengths
    },
  }
}

async function chunksOf(stream) {
  let text = ''
  for await (const part of stream) text += part
  return text.split('chunk ').length - 1
}
