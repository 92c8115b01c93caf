/** `publish` on a full ring without subscribers. */

import { EventBus } from '../dist/index.js'
import { BYTE_LIMITS, PAYLOAD } from './harness/tools.mjs'

const bareArray = { name: 'Bare array', create: createCircularArray }

export default [
  {
    section: 'Event bus',
    sampling: { rounds: 3, warmups: 6, samples: 7 },
    options: { create: createBus, ringSize: 8000, count: 200_000 },
    prepare,
    rows: [
      {
        title: '`publish`, full ring of 8,000',
        unit: 'ns',
        subject: { name: 'Ring of 8,000' },
        baselines: [{ name: 'Ring of 1,000', ringSize: 1000 }],
      },
      {
        title: '… with byte limits',
        unit: 'ns',
        subject: { name: 'Ring of 8,000', limits: BYTE_LIMITS },
        baselines: [{ name: 'Ring of 1,000', ringSize: 1000, limits: BYTE_LIMITS }],
      },
    ],
  },
  {
    section: 'Event bus',
    sampling: { rounds: 2, warmups: 2, samples: 6 },
    execArgv: ['--max-old-space-size=4096'],
    options: { create: createBus, ringSize: 1_000_000, count: 300_000 },
    prepare,
    rows: [
      {
        title: '`publish`, full ring of 1,000,000',
        unit: 'ns',
        subject: { name: 'EventBus' },
        baselines: [bareArray],
      },
      {
        title: '… with byte limits',
        unit: 'ns',
        subject: { name: 'Byte limits', limits: BYTE_LIMITS, count: 100_000 },
        baselines: [bareArray],
      },
    ],
  },
]

async function prepare({ create, ringSize, count, ...options }) {
  const contender = create({ ringSize, ...options })
  const data = PAYLOAD
  let published = 0

  function run(events) {
    let event
    for (let i = 0; i < events; i++) event = contender.publish({ type: 'tick', data })
    published += events
    if (event.id !== published) throw new Error(`event ${published} has the id ${event.id}`)
  }

  run(ringSize + 1)

  return {
    async sample() {
      const start = performance.now()
      run(count)
      return ((performance.now() - start) * 1e6) / count
    },
  }
}

function createBus({ ringSize, limits }) {
  return new EventBus({ ringSize, ...limits })
}

function createCircularArray({ ringSize }) {
  const ring = new Array(ringSize)
  let head = 0

  return {
    publish(input) {
      const event = Object.freeze({ id: ++head, v: 1, type: input.type, data: input.data })
      ring[head % ringSize] = event
      return event
    },
  }
}
