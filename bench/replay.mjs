/** Subscribers read all retained events, one subscriber at a time, and check every ID. */

import { EventBus } from '../dist/index.js'
import { PAYLOAD } from './harness/tools.mjs'

export default {
  section: 'Event bus',
  sampling: { rounds: 3, warmups: 6, samples: 7 },
  prepare,
  rows: [
    {
      title: 'Replay of 8,000 events, per event',
      unit: 'ns',
      subject: { name: 'EventBus', create: createBus },
      baselines: [{ name: 'Bare iterator', create: createArrayIterator }],
    },
  ],
}

const EVENTS = 8000

async function prepare({ create, reads = 40, ...options }) {
  const data = PAYLOAD
  const contender = create({ events: EVENTS, data, ...options })

  return {
    async sample() {
      const start = performance.now()
      for (let i = 0; i < reads; i++) {
        const read = await contender.read()
        if (read !== EVENTS) throw new Error(`read ${read} of ${EVENTS}`)
      }
      return ((performance.now() - start) * 1e6) / (reads * EVENTS)
    },
  }
}

function createBus({ events, data }) {
  const bus = new EventBus({ ringSize: events })
  for (let i = 0; i < events; i++) bus.publish({ type: 'tick', data })

  return {
    async read() {
      let last = 0
      for await (const frame of bus.subscribe({ lastEventId: 0 })) {
        if (frame.id === ++last) continue
        if (frame.type === 'replay_complete') break
        throw new Error(`expected ${last}, got ${frame.id} (${frame.type})`)
      }
      return last - 1
    },
  }
}

function createArrayIterator({ events: count, data }) {
  const events = []
  for (let id = 1; id <= count; id++) events.push(Object.freeze({ id, v: 1, type: 'tick', data }))

  class Reader {
    at = 0

    next() {
      if (this.at < events.length) return Promise.resolve({ value: events[this.at++], done: false })
      return Promise.resolve({ value: undefined, done: true })
    }

    [Symbol.asyncIterator]() {
      return this
    }
  }

  return {
    async read() {
      let last = 0
      for await (const event of new Reader()) {
        if (event.id !== ++last) throw new Error(`expected ${last}, got ${event.id}`)
      }
      return last
    },
  }
}
