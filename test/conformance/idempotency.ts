import { expect, it } from 'vitest'
import { readHistory } from '../../src/index.ts'
import { eventOfSize } from '../support/bus/bus.ts'
import { range } from '../support/bus/frames.ts'
import { until } from '../support/until.ts'
import {
  beforeNext,
  type ConformingBus,
  nextFrame,
  publish,
  publishMany,
  Reports,
  type World,
} from './world.ts'

const pay = (bus: ConformingBus, idempotencyKey: string | undefined, data: unknown = 0) =>
  bus.publish({ type: 'paid', data }, { idempotencyKey })

/** Publishes without waiting in between. */
async function idsOf(bus: ConformingBus, ...keys: (string | undefined)[]) {
  return (await Promise.all(keys.map((key) => pay(bus, key)))).map((event) => event?.id)
}

const ODD_KEYS = [
  'a',
  'A',
  'a ',
  ' ',
  '0',
  '\0',
  'a\0',
  'a\nb',
  '"',
  '\\',
  '\\\\',
  "'",
  '[',
  '{a,b}',
  'NULL',
  'IDLE',
  '__proto__',
  '\u00e9',
  'e\u0301',
  '\u2028',
  '","v":1,',
  'x'.repeat(256),
  '\x01'.repeat(256),
  '😀'.repeat(64),
]

export function idempotency({ open, has }: World): void {
  it('makes a retry return the first event, without an ID or a delivery', async () => {
    const { bus } = await open()
    const subscription = bus.subscribe()
    const first = await pay(bus, 'a', 'first')
    expect(await pay(bus, 'a', 'second')).toEqual(first)
    expect(bus.stats()).toMatchObject({ published: 1, rejected: 0, lastEventId: 1 })
    expect(await beforeNext(bus, subscription)).toEqual([1])
  })

  it('holds within a burst, whose other events keep their order', async () => {
    const { bus } = await open()
    await pay(bus, 'old')
    expect(await idsOf(bus, 'a', undefined, 'old', 'b', 'a', undefined, 'b', 'c')).toEqual([
      2, 3, 1, 4, 2, 5, 4, 6,
    ])
    expect(bus.stats().published).toBe(6)
  })

  it('belongs to one bus', async () => {
    await pay((await open()).bus, 'a', 'theirs')
    expect(await pay((await open()).bus, 'a', 'ours')).toMatchObject({ id: 1, data: 'ours' })
  })

  it('never reaches a subscriber or the history', async () => {
    const { bus, reopen } = await open()
    const live = bus.subscribe()
    const seen: unknown[] = [await pay(bus, 'secret'), await nextFrame(live)]
    const later = (await reopen?.()) ?? bus
    seen.push(await nextFrame(later.subscribe({ lastEventId: 0 })), (await readHistory(later)).events[0])
    for (const event of seen) expect(JSON.stringify(event)).toBe('{"id":1,"v":1,"type":"paid","data":0}')
  })

  it('is compared as it is, whatever its characters', async () => {
    const { bus, reopen } = await open()
    const ids = range(1, ODD_KEYS.length)
    expect(await idsOf(bus, ...ODD_KEYS)).toEqual(ids)
    expect(await idsOf((await reopen?.()) ?? bus, ...ODD_KEYS)).toEqual(ids)
  })

  it('rejects the event if it is invalid', async () => {
    const reports = new Reports()
    const { bus } = await open({ onDiagnostic: reports.onDiagnostic })
    const keys = ['', null, 7, {}, ['a'], Symbol(), '\ud800', 'x'.repeat(257), '€'.repeat(86)]
    for (const key of keys) expect(await pay(bus, key as string)).toBeUndefined()
    for (const report of await reports.first('event_rejected', keys.length)) {
      expect(report).toMatchObject({
        reason: 'invalid_input',
        eventType: 'paid',
        error: { code: 'invalid_argument' },
      })
    }
    const throwing = {
      get idempotencyKey(): string {
        throw new Error('no key')
      },
    }
    expect(await bus.publish({ type: 'paid' }, throwing)).toBeUndefined()
    expect(bus.lastEventId).toBe(0)
  })

  it('is not used up by a rejected event', async () => {
    const { bus } = await open({ maxRingBytes: 10_000, onDiagnostic() {} })
    expect(await bus.publish({ type: '' }, { idempotencyKey: 'a' })).toBeUndefined()
    expect(await Promise.all([pay(bus, 'a', 1n), pay(bus, 'a', 1)])).toMatchObject([
      undefined,
      { id: 1, data: 1 },
    ])
  })

  it('leaves publish usable as a callback', async () => {
    const { bus } = await open()
    const events = [{ type: 'a' }, { type: 'b' }]
    await Promise.all([...events.map(bus.publish, bus), ...events.map(bus.publish, bus)])
    expect(await bus.publish({ type: 'c' }, null as never)).toMatchObject({ id: 5 })
  })

  it('is not taken from an event that a set passes twice', async () => {
    const { bus } = await open()
    new Set([1, 2].map((data) => ({ type: 'a', data, idempotencyKey: 'a' }))).forEach(bus.publish, bus)
    expect(await publish(bus, 1)).toEqual([3])
  })

  it('lasts until ringSize evicts its event, and a retry does not extend that', async () => {
    const { bus } = await open({ ringSize: 3 })
    await idsOf(bus, 'a', 'b', undefined)
    expect(await idsOf(bus, 'a')).toEqual([1])
    await publish(bus, 1)
    expect(await idsOf(bus, 'b', 'a')).toEqual([2, 5])
    expect(await idsOf(bus, 'a')).toEqual([5])
  })

  it('has no effect with a ring of 0', async () => {
    const { bus } = await open({ ringSize: 0 })
    for (const id of [1, 2, 3]) expect(await idsOf(bus, 'a')).toEqual([id])
  })

  it('lasts until maxRingBytes evicts its event, and takes none of those bytes', async () => {
    const { bus } = await open({ maxRingBytes: 200 })
    const ids: unknown[] = []
    for (const idempotencyKey of 'abacba')
      ids.push((await bus.publish(eventOfSize(100, 1), { idempotencyKey }))?.id)
    expect(ids).toEqual([1, 2, 1, 3, 2, 4])
  })

  it('expires with its event', async () => {
    const { bus } = await open({ maxAgeMs: 50 })
    await pay(bus, 'a')
    const expiresAt = Date.now() + 52
    await until(() => Date.now() >= expiresAt)
    expect(await idsOf(bus, 'a')).toEqual([2])
  })

  it('is removed by a trim of its event', async () => {
    const { bus, reopen } = await open()
    await idsOf(bus, 'a', 'b', 'c')
    await bus.trim(2)
    expect(await idsOf(bus, 'c', 'a')).toEqual([3, 4])
    const later = (await reopen?.()) ?? bus
    expect(await idsOf(later, 'a', 'b', 'c')).toEqual([4, 5, 3])
    await later.trim()
    expect(await idsOf(later, 'b')).toEqual([6])
  })

  it('outlasts the deletion of an earlier event that had it', async () => {
    const { bus } = await open({ ringSize: 1500 })
    await pay(bus, 'a')
    await publishMany(bus, 1500)
    expect(await idsOf(bus, 'a')).toEqual([1502])
    await publishMany(bus, 1499)
    expect(await idsOf(bus, 'a')).toEqual([1502])
  })

  it('changes nothing on a bus that has ended', async () => {
    const { bus } = await open()
    await pay(bus, 'a')
    await bus.end()
    expect(await idsOf(bus, 'a', 'b')).toEqual([undefined, undefined])
  })

  if (has('storage')) {
    it('survives a restart, also for events that are not in memory', async () => {
      const { bus, reopen } = await open()
      const first = await Promise.all(range(1, 1200).map((n) => pay(bus, `${n}`, `${n}`.padEnd(1200))))
      const later = (await reopen?.()) as ConformingBus
      expect(await Promise.all(range(1, 1200).map((n) => pay(later, `${n}`)))).toEqual(first)
      expect(later.lastEventId).toBe(1200)
    })
  }

  if (has('several nodes')) {
    it('gives copies that race on several nodes the same event, once each has delivered it', async () => {
      const { bus, another } = await open()
      const nodes = [bus, await another?.(), await another?.()] as ConformingBus[]
      const race = async (node: ConformingBus, name: number) => {
        const events: unknown[] = []
        for (const n of range(1, 20)) {
          events.push(await pay(node, `${n}`, name))
          expect(node.lastEventId).toBeGreaterThanOrEqual(n)
        }
        return events
      }
      const results = await Promise.all(nodes.map(race))
      for (const events of results) expect(events).toEqual((await readHistory(bus)).events)
    })
  }
}
