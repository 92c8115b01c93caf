/** `publish` on a full ring without subscribers. */

import { BusRegistry, EventBus } from '../dist/index.js'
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
        baselines: [
          { name: 'Ring of 1,000', ringSize: 1000, limits: BYTE_LIMITS },
          { name: 'Bare `JSON.stringify`', create: createStringifier },
        ],
      },
      {
        title: '… in 10,000 rooms that have reached `maxTotalBytes`',
        unit: 'ns',
        subject: { name: '10,000 rooms', create: createRooms, rooms: 10_000 },
        baselines: [
          { name: '10 rooms', create: createRooms, rooms: 10 },
          {
            name: '10,000 rooms with `maxRingBytes` instead',
            create: createRooms,
            rooms: 10_000,
            maxRingBytes: 500,
          },
        ],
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
    const expected = Math.ceil(published / (options.rooms ?? 1))
    if (event.id !== expected) throw new Error(`event ${expected} has the id ${event.id}`)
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

/** Publishes to each room in turn. Either limit holds about 40,000 events, so every event drops an older one. */
function createRooms({ rooms, maxRingBytes }) {
  const registry = new BusRegistry(
    maxRingBytes ? { create: () => new EventBus({ maxRingBytes }) } : { maxTotalBytes: 32 * 2 ** 20 },
  )
  const buses = Array.from({ length: rooms }, (_, room) => registry.get(`${room}`))
  let published = 0

  return { publish: (input) => buses[published++ % rooms].publish(input) }
}

/** Serializes each event and retains nothing. */
function createStringifier() {
  let head = 0

  return {
    publish(input) {
      const event = { id: ++head, v: 1, type: input.type, data: input.data }
      if (JSON.stringify(event).length === 0) throw new Error('no JSON')
      return event
    },
  }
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
