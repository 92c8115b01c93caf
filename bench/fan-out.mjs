/**
 * Bursts of 64 events to 8 consumers on a full ring, timed from `publish` to the loop body. The next burst starts when every
 * consumer has seen the previous one. Consumers check every ID.
 */

import { EventEmitter, on } from 'node:events'
import { EventBus } from '../dist/index.js'
import { BYTE_LIMITS, fail, PAYLOAD } from './harness/tools.mjs'

const bus = { name: 'EventBus', create: createBus }
const limitedBus = { name: 'Byte limits', create: createBus, limits: BYTE_LIMITS }
const bareIterators = { name: 'Bare iterators', create: createSharedLog }
const bareQueues = { name: 'Bare queues', create: createBatchQueues }

export default [
  {
    section: 'Event bus',
    sampling: { rounds: 3, warmups: 6, samples: 7 },
    options: { bursts: 400 },
    prepare,
    rows: [
      {
        title: 'Fan-out to 8 `for await` subscribers, per delivery',
        unit: 'ns',
        subject: bus,
        baselines: [
          bareIterators,
          { name: '`events.on`', create: createEventsOn },
          { name: 'it-pushable', create: createPushable },
          { name: 'Emittery', create: createEmittery, bursts: 100 },
          { name: 'RxJS', create: createRxjs, bursts: 100 },
          { name: 'Repeater', create: createRepeater, bursts: 20 },
        ],
      },
      { title: '… with byte limits', unit: 'ns', subject: limitedBus, baselines: [bareIterators] },
    ],
  },
  {
    section: 'Event bus',
    sampling: { rounds: 3, warmups: 6, samples: 7 },
    options: { bursts: 1500, batches: true },
    prepare,
    rows: [
      {
        title: 'Fan-out through `batches()`, per delivery',
        unit: 'ns',
        subject: bus,
        baselines: [bareQueues, bareIterators],
      },
      { title: '… with byte limits', unit: 'ns', subject: limitedBus, baselines: [bareQueues] },
    ],
  },
]

const CONSUMERS = 8
const BURST = 64

/** A class and not a closure, so that eight consumers are one shape to the compiler. */
class Consumer {
  last = 0
  constructor(number, tally) {
    this.number = number
    this.tally = tally
  }
  see(event) {
    if (event.id !== ++this.last)
      throw new Error(`consumer ${this.number}: expected ${this.last}, got ${event.id}`)
    if (--this.tally.left === 0) this.tally.settle()
  }
}

async function prepare({ create, bursts, ...options }) {
  const contender = await create(options)
  const data = PAYLOAD
  const tally = { left: 0, settle: undefined }

  for (let n = 0; n < CONSUMERS; n++) {
    const consumer = new Consumer(n, tally)
    contender.consume(consumer).then(() => fail(new Error(`consumer ${n} ended at ${consumer.last}`)), fail)
  }

  async function run(count) {
    for (let burst = 0; burst < count; burst++) {
      tally.left = CONSUMERS * BURST
      const settled = new Promise((resolve) => {
        tally.settle = resolve
      })
      for (let i = 0; i < BURST; i++) contender.publish({ type: 'tick', data })
      await settled
    }
    if (tally.left !== 0) throw new Error(`${-tally.left} deliveries too many`)
  }

  await run(8000 / BURST)

  return {
    async sample() {
      const start = performance.now()
      await run(bursts)
      return ((performance.now() - start) * 1e6) / (bursts * BURST * CONSUMERS)
    },
  }
}

function createBus({ batches, limits }) {
  const bus = new EventBus(limits)

  return {
    publish: (input) => bus.publish(input),

    async consume(consumer) {
      const subscription = bus.subscribe()
      if (batches) {
        for await (const batch of subscription.batches()) {
          for (let i = 0; i < batch.length; i++) consumer.see(batch[i])
        }
      } else {
        for await (const event of subscription) consumer.see(event)
      }
    },
  }
}

/** Iterators that index into one circular array. For single events, this is faster than a queue per reader. */
function createSharedLog({ ringSize = 8000, batches = false }) {
  const ring = new Array(ringSize)
  const readers = []
  let head = 0

  class Reader {
    at = head
    resolve = undefined

    next() {
      if (this.at < head) return Promise.resolve({ value: ring[++this.at % ringSize], done: false })
      return new Promise((resolve) => {
        this.resolve = resolve
      })
    }

    hand(event) {
      const resolve = this.resolve
      if (resolve === undefined) return
      this.resolve = undefined
      this.at = head
      resolve({ value: event, done: false })
    }

    [Symbol.asyncIterator]() {
      return this
    }
  }

  class BatchReader extends Reader {
    next() {
      if (this.at < head) return Promise.resolve({ value: this.take(), done: false })
      return new Promise((resolve) => {
        this.resolve = resolve
      })
    }

    take() {
      const from = (this.at + 1) % ringSize
      const to = (head % ringSize) + 1
      this.at = head
      return from < to ? ring.slice(from, to) : ring.slice(from).concat(ring.slice(0, to))
    }

    hand(event) {
      const resolve = this.resolve
      if (resolve === undefined) return
      this.resolve = undefined
      this.at = head
      resolve({ value: [event], done: false })
    }
  }

  return {
    publish(input) {
      const event = Object.freeze({ id: ++head, v: 1, type: input.type, data: input.data })
      ring[head % ringSize] = event
      for (let i = 0; i < readers.length; i++) readers[i].hand(event)
      return event
    },

    async consume(consumer) {
      const reader = batches ? new BatchReader() : new Reader()
      readers.push(reader)
      if (batches) {
        for await (const batch of reader) {
          for (let i = 0; i < batch.length; i++) consumer.see(batch[i])
        }
      } else {
        for await (const event of reader) consumer.see(event)
      }
    },
  }
}

/** One array per reader, delivered whole. The ring retains what a resume would need. */
function createBatchQueues({ ringSize = 8000 }) {
  const ring = new Array(ringSize)
  const readers = []
  let head = 0

  class Reader {
    queue = []
    resolve = undefined

    next() {
      if (this.queue.length > 0) {
        const batch = this.queue
        this.queue = []
        return Promise.resolve({ value: batch, done: false })
      }
      return new Promise((resolve) => {
        this.resolve = resolve
      })
    }

    push(event) {
      const resolve = this.resolve
      if (resolve === undefined) {
        this.queue.push(event)
        return
      }
      this.resolve = undefined
      resolve({ value: [event], done: false })
    }

    [Symbol.asyncIterator]() {
      return this
    }
  }

  return {
    publish(input) {
      const event = Object.freeze({ id: ++head, v: 1, type: input.type, data: input.data })
      ring[head % ringSize] = event
      for (let i = 0; i < readers.length; i++) readers[i].push(event)
      return event
    },

    async consume(consumer) {
      const reader = new Reader()
      readers.push(reader)
      for await (const batch of reader) {
        for (let i = 0; i < batch.length; i++) consumer.see(batch[i])
      }
    },
  }
}

function createEventsOn() {
  const emitter = new EventEmitter()
  let id = 0

  return {
    publish(input) {
      const event = Object.freeze({ id: ++id, v: 1, type: input.type, data: input.data })
      emitter.emit('event', event)
      return event
    },

    async consume(consumer) {
      for await (const args of on(emitter, 'event')) consumer.see(args[0])
    },
  }
}

async function createPushable() {
  const { pushable } = await import('it-pushable')
  const sources = []
  let id = 0

  return {
    publish(input) {
      const event = Object.freeze({ id: ++id, v: 1, type: input.type, data: input.data })
      for (let i = 0; i < sources.length; i++) sources[i].push(event)
      return event
    },

    async consume(consumer) {
      const source = pushable({ objectMode: true })
      sources.push(source)
      for await (const event of source) consumer.see(event)
    },
  }
}

async function createEmittery() {
  const { default: Emittery } = await import('emittery')
  const emitter = new Emittery()
  let id = 0

  return {
    publish(input) {
      const event = Object.freeze({ id: ++id, v: 1, type: input.type, data: input.data })
      // Its iterators take the event inside this call; the promise is for listeners, of which there are none.
      emitter.emit('event', event)
      return event
    },

    async consume(consumer) {
      for await (const { data } of emitter.events('event')) consumer.see(data)
    },
  }
}

/** The buffer matches the default `maxQueued`. */
async function createRepeater() {
  const { FixedBuffer, Repeater } = await import('@repeaterjs/repeater')
  const pushes = []
  let id = 0

  return {
    publish(input) {
      const event = Object.freeze({ id: ++id, v: 1, type: input.type, data: input.data })
      for (let i = 0; i < pushes.length; i++) pushes[i](event)
      return event
    },

    async consume(consumer) {
      const repeater = new Repeater((push, stop) => {
        pushes.push(push)
        return stop
      }, new FixedBuffer(256))
      for await (const event of repeater) consumer.see(event)
    },
  }
}

/** Retains as many events as the ring. RxJS 7 has no async iterator, so it gets a minimal one. */
async function createRxjs() {
  const { ReplaySubject } = await import('rxjs')
  const subject = new ReplaySubject(8000)
  let id = 0

  return {
    publish(input) {
      const event = Object.freeze({ id: ++id, v: 1, type: input.type, data: input.data })
      subject.next(event)
      return event
    },

    async consume(consumer) {
      for await (const event of iterate(subject)) consumer.see(event)
    },
  }
}

function iterate(observable) {
  let queue = []
  let at = 0
  let waiting
  observable.subscribe((event) => {
    if (waiting === undefined) {
      queue.push(event)
      return
    }
    const resolve = waiting
    waiting = undefined
    resolve({ value: event, done: false })
  })
  return {
    next() {
      if (at < queue.length) {
        const value = queue[at++]
        if (at === queue.length) {
          queue = []
          at = 0
        }
        return Promise.resolve({ value, done: false })
      }
      return new Promise((resolve) => {
        waiting = resolve
      })
    },
    [Symbol.asyncIterator]() {
      return this
    },
  }
}
