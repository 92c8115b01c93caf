/** 64 handlers whose patterns all match one six-segment type, in bursts of 64 events. Handlers check every ID. */

import { EventBus } from '../dist/index.js'
import { handleEvents } from '../dist/router.js'
import { PAYLOAD } from './harness/tools.mjs'

const ROWS = Array.from({ length: 100 }, (_, id) => ({ id, name: `row ${id}`, isDone: false }))

export default {
  section: 'Router',
  sampling: { rounds: 3, warmups: 6, samples: 7 },
  prepare,
  rows: [
    {
      title: '`handleEvents`, 64 matching patterns, per delivery',
      unit: 'ns',
      subject: { name: 'handleEvents', create: createRouter },
      baselines: [
        { name: 'EventEmitter2', create: createEventEmitter2 },
        { name: 'Emittery', create: createEmittery, bursts: 5 },
        { name: 'mitt', create: createMitt },
      ],
    },
    {
      title: '… with a string as data, which needs no copy',
      unit: 'ns',
      subject: { name: 'A string', create: createRouter, data: PAYLOAD.text },
    },
    {
      title: '… with 100 rows, which each handler gets a copy of',
      unit: 'ns',
      subject: { name: '100 rows', create: createRouter, data: ROWS, bursts: 1 },
    },
  ],
}

const SEGMENTS = ['tenant', 'region', 'service', 'entity', 'state', 'changed']
const BURST = 64

async function prepare({ create, bursts = 100, data = PAYLOAD }) {
  const { on, emit } = await create()
  const type = SEGMENTS.join('.')
  let left = 0
  let settle

  for (let which = 0; which < 64; which++) {
    const pattern = SEGMENTS.map((segment, at) => ((which >> at) & 1 ? '*' : segment)).join('.')
    let last = 0
    on(pattern, (event) => {
      if (event.id !== ++last) throw new Error(`${pattern}: expected ${last}, got ${event.id}`)
      if (--left === 0) settle()
    })
  }

  async function run(count) {
    for (let burst = 0; burst < count; burst++) {
      left = 64 * BURST
      const settled = new Promise((resolve) => {
        settle = resolve
      })
      for (let i = 0; i < BURST; i++) emit(type, data)
      await settled
    }
    if (left !== 0) throw new Error(`${-left} deliveries too many`)
  }

  return {
    async sample() {
      const start = performance.now()
      await run(bursts)
      return ((performance.now() - start) * 1e6) / (bursts * BURST * 64)
    },
  }
}

function createRouter() {
  const bus = new EventBus()
  return {
    on: (type, handler) => handleEvents(bus, { type }, handler),
    emit: (type, data) => bus.publish({ type, data }),
  }
}

async function createEventEmitter2() {
  const { default: emitter2 } = await import('eventemitter2')
  const emitter = new emitter2.EventEmitter2({ wildcard: true, maxListeners: 0 })
  let id = 0
  return {
    on: (pattern, handler) => emitter.on(pattern, handler),
    emit(type, data) {
      emitter.emit(type, Object.freeze({ id: ++id, v: 1, type, data }))
    },
  }
}

async function createEmittery() {
  const { default: Emittery } = await import('emittery')
  const emitter = new Emittery()
  let id = 0
  return {
    on(pattern, handler) {
      const matches = segmentFilter(pattern)
      emitter.onAny(({ name, data }) => matches(name) && handler(data))
    },
    emit(type, data) {
      emitter.emit(type, Object.freeze({ id: ++id, v: 1, type, data }))
    },
  }
}

async function createMitt() {
  const { default: mitt } = await import('mitt')
  const emitter = mitt()
  let id = 0
  return {
    on(pattern, handler) {
      const matches = segmentFilter(pattern)
      emitter.on('*', (type, event) => matches(type) && handler(event))
    },
    emit(type, data) {
      emitter.emit(type, Object.freeze({ id: ++id, v: 1, type, data }))
    },
  }
}

/** Emittery and mitt have no patterns, so each listener filters with a precompiled regular expression. */
function segmentFilter(pattern) {
  const source = pattern.split('.').map((segment) => (segment === '*' ? '[^.]+' : segment))
  const expression = new RegExp(`^${source.join('\\.')}$`)
  return (type) => expression.test(type)
}
