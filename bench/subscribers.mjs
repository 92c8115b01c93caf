/** The time and heap that `subscribe` takes on a full ring, before any read. Each sample uses a new bus. */

import { EventBus } from '../dist/index.js'
import { PAYLOAD, retainedMemory } from './harness/tools.mjs'

const bus = { name: 'EventBus' }
const copy = { name: 'Copying the ring', create: createCopiedRing, count: 1000 }

export default [
  {
    section: 'Memory',
    sampling: { rounds: 2, warmups: 3, samples: 5 },
    execArgv: ['--expose-gc'],
    options: { create: createBus, events: 8000, expected: 8000, count: 10_000 },
    prepare,
    rows: [
      {
        title: '10,000 subscribers resuming 8,000 events, heap each',
        unit: 'B',
        subject: bus,
        baselines: [copy],
        pick: (sample) => sample.bytes,
      },
      {
        title: '… time to subscribe',
        unit: 'µs',
        subject: bus,
        baselines: [copy],
        pick: (sample) => sample.us,
      },
      {
        title: '… heap with an expired cursor',
        unit: 'B',
        subject: { name: 'Expired cursor', published: 20_000 },
        pick: (sample) => sample.bytes,
      },
    ],
  },
  {
    section: 'Memory',
    sampling: { rounds: 2, warmups: 3, samples: 5 },
    execArgv: ['--expose-gc'],
    options: { create: createBus, events: 8000, resume: false, count: 10_000 },
    prepare,
    rows: [
      { title: 'Idle subscriber, heap', unit: 'B', subject: bus, pick: (sample) => sample.bytes },
      {
        title: '… waiting in `next()`',
        unit: 'B',
        subject: { name: 'Waiting', waiting: true },
        pick: (sample) => sample.bytes,
      },
    ],
  },
]

async function prepare({ create, count, expected, ...options }) {
  const data = PAYLOAD
  let verified = false

  return {
    async sample() {
      const contender = create({ data, ...options })
      const subscribers = new Array(count).fill(undefined)
      const before = retainedMemory().heapUsed
      const start = performance.now()
      for (let i = 0; i < count; i++) subscribers[i] = contender.subscribe()
      const took = performance.now() - start
      const bytes = retainedMemory().heapUsed - before
      if (!verified) {
        // The first, the last and one in the middle read what all of them were promised.
        for (const i of [0, count >> 1, count - 1]) {
          const replayed = expected === undefined ? undefined : await contender.replayed(subscribers[i])
          if (replayed !== expected) throw new Error(`subscriber ${i} read ${replayed} of ${expected}`)
        }
        verified = true
      }
      contender.release()
      return { us: (took * 1000) / count, bytes: bytes / count }
    },
  }
}

/** `published` above `events`: the ring has moved on, and a resume from 0 begins with a resync frame. */
function createBus({ events, data, published = events, resume = true, waiting = false }) {
  const bus = new EventBus({ ringSize: events, maxSubscribers: 1_000_000 })
  for (let i = 0; i < published; i++) bus.publish({ type: 'tick', data })

  return {
    subscribe() {
      const subscription = resume ? bus.subscribe({ lastEventId: 0 }) : bus.subscribe()
      if (waiting) subscription.next()
      return subscription
    },

    async replayed(subscription) {
      let count = 0
      let expected = published - events
      for await (const frame of subscription) {
        if (frame.type === 'replay_complete') break
        if (frame.type === 'state_resync_required' && count === 0) continue
        if (frame.id !== ++expected) throw new Error(`expected ${expected}, got ${frame.id} (${frame.type})`)
        count++
      }
      return count
    },

    release() {
      bus.close({ drain: false })
    },
  }
}

function createCopiedRing({ events: count, data }) {
  const ring = []
  for (let id = 1; id <= count; id++) ring.push(Object.freeze({ id, v: 1, type: 'tick', data }))

  return {
    subscribe: () => ({ queue: ring.slice(), at: 0 }),
    async replayed(subscriber) {
      return subscriber.queue.length
    },
    release() {},
  }
}
