import { describe, expect, it } from 'vitest'
import { spareNewestWhile } from '../../src/bus-internals/hub-of.ts'
import { BusRegistry, EventBus } from '../../src/index.ts'
import { busWith, publish, publishBytes, sizeOf } from '../support/bus/bus.ts'

const capped = (maxRingBytes = 1_000_000) => new EventBus({ maxRingBytes })

/** The bytes by which one event makes the ring grow. */
function measured(input: { type: string; data?: unknown; [extra: string]: unknown }) {
  const bus = capped()
  const event = bus.publish(input)
  if (event === undefined) throw new Error('refused')
  return { bytes: bus.stats().ringBytes, event }
}

describe("an event's size is the UTF-8 bytes of its envelope as JSON", () => {
  it('for a plain event', () => {
    const { bytes } = measured({ type: 'a', data: { n: 1 } })
    expect(bytes).toBe('{"id":1,"v":1,"type":"a","data":{"n":1}}'.length)
  })

  it.each([
    ['two-byte text', 'äöüß'],
    ['three-byte text', '€中文'],
    ['four-byte text', '😀👩‍👩‍👧'],
    ['all of them', 'aä€😀'],
    ['a lone high surrogate', 'x\ud800y'],
    ['a lone low surrogate', 'x\udc00y'],
    ['surrogates in the wrong order', '\udc00\ud800'],
    ['control characters and quotes', '"\\\n\r\t\0\u0007'],
    ['line separators', '\u2028\u2029'],
    ['the edges of each length', '\u007f\u0080\u07ff\u0800\uffff\u{10000}\u{10ffff}'],
    ['a long text', 'aä€😀'.repeat(200)],
    ['an empty string', ''],
    ['null', null],
    ['nested data', { a: [1, 'ü', { b: null, c: undefined }], d: new Date(0) }],
  ])('with data: %s', (_name, data) => {
    const { bytes, event } = measured({ type: 'a', data })
    expect(bytes).toBe(sizeOf(event))
  })

  it('with every other key, and a type that is not ASCII', () => {
    const { bytes, event } = measured({
      type: 'größe',
      data: '€',
      originatorClientId: 'ö',
      system: '系统',
      path: 'a.ü.😀',
      _meta: { trace: 'ß', n: [1] },
      'schlüssel"': 'wert',
      list: ['ä'],
    })
    expect(bytes).toBe(sizeOf(event))
  })

  it('with ids of any length', () => {
    const bus = new EventBus({ startAfterId: 999_998, maxRingBytes: 10_000 })
    const events = [bus.publish({ type: 'a' }), bus.publish({ type: 'a' })]
    expect(bus.stats().ringBytes).toBe(events.reduce((sum, event) => sum + sizeOf(event ?? {}), 0))
  })

  it('where JSON gives nothing for a further key, without that key', () => {
    const { bytes } = measured({ type: 'a', data: 1, fn: () => 1 })
    expect(bytes).toBe('{"id":1,"v":1,"type":"a","data":1}'.length)
  })

  it('the same in the ring and in every queue', () => {
    const bus = capped()
    const subscriptions = [bus.subscribe(), bus.subscribe({ maxQueuedBytes: 5000 })]
    bus.publish({ type: 'a', data: 'ä€😀' })
    for (const subscription of subscriptions) expect(subscription.queuedBytes).toBe(bus.stats().ringBytes)
  })
})

it('a bus without a byte limit measures no event, not even one that it evicts', () => {
  expect(busWith(3, { ringSize: 1 }).stats()).toMatchObject({ ringEvents: 1, ringBytes: 0 })
})

it('an event that is spared from maxRingBytes evicts nothing until it counts', () => {
  const bus = capped(250)
  const enforce = spareNewestWhile(bus, () => true)
  for (const bytes of [100, 100, 200]) publishBytes(bus, bytes)
  expect(bus.stats().ringBytes).toBe(400)
  enforce()
  expect(bus.stats().ringBytes).toBe(200)
})

describe("a registry's totalBytes", () => {
  it('falls with a trim and with a close', () => {
    using rooms = new BusRegistry({ maxTotalBytes: 1e6 })
    const bus = rooms.get('room')
    for (let n = 0; n < 4; n++) publishBytes(bus, 100)
    const { totalBytes } = rooms.stats()
    expect(totalBytes).toBeGreaterThan(400)
    bus.trim(2)
    expect(rooms.stats().totalBytes).toBe(totalBytes / 2)
    bus.close()
    expect(rooms.stats().totalBytes).toBe(0)
  })

  it('includes what a toJSON publishes while the events from create are measured', () => {
    const bus = new EventBus()
    class Noisy {
      toJSON() {
        publishBytes(bus, 100)
        return 0
      }
    }
    bus.publish({ type: 'a', data: new Noisy() })
    using rooms = new BusRegistry({ maxTotalBytes: 1e6, create: () => bus })
    const ringBytes = 100 + sizeOf({ id: 1, v: 1, type: 'a', data: 0 })
    expect(rooms.get('room').stats()).toMatchObject({ ringEvents: 2, ringBytes })
  })
})

describe('ringSize', () => {
  it('is 8000 by default', () => {
    const bus = busWith(8000)
    expect(bus.earliestAvailableId).toBe(1)
    publish(bus, 1)
    expect(bus.stats()).toMatchObject({ ringEvents: 8000, earliestAvailableId: 2 })
  })

  it('above 1,000,000 is lowered to that', { timeout: 60_000 }, () => {
    const bus = new EventBus({ ringSize: 2_000_000 })
    const event = { type: 'a' }
    for (let i = 0; i < 1_000_001; i++) bus.publish(event)
    expect(bus.stats()).toMatchObject({ ringEvents: 1_000_000, earliestAvailableId: 2 })
  })
})
