import { expect, it, onTestFinished } from 'vitest'
import { KeyIndex } from '../../src/core/retention/key-index.ts'
import { BusRegistry, EventBus } from '../../src/index.ts'
import { drained } from '../support/bus/reading.ts'
import { useConsole } from '../support/console.ts'
import { collect } from '../support/garbage.ts'

const printed = useConsole()

const pay = (bus: EventBus, idempotencyKey: string, data: unknown = 0) =>
  bus.publish({ type: 'paid', data }, { idempotencyKey })

it("a registry's maxTotalBytes removes the keys of the events that it evicts, and no others", () => {
  const rooms = new BusRegistry({ maxTotalBytes: 100_000 })
  onTestFinished(() => rooms.close())
  const bus = rooms.get('payments')
  pay(bus, 'a', 'x'.repeat(40_000))
  pay(bus, 'b')
  expect(pay(bus, 'a')?.id).toBe(1)
  rooms.get('chat').publish({ type: 'said', data: 'x'.repeat(20_000) })
  expect(bus.earliestAvailableId).toBe(2)
  expect(['b', 'a', 'a'].map((key) => pay(bus, key)?.id)).toEqual([2, 3, 3])
})

it('every key is free again as soon as its event is evicted', () => {
  const bus = new EventBus({ ringSize: 3 })
  for (let id = 1; id <= 20; id++) expect(pay(bus, `key ${id % 4}`)?.id).toBe(id)
})

it('the keys of evicted events take no memory', async () => {
  const keys = new KeyIndex()
  await collect()
  const before = process.memoryUsage().heapUsed
  for (let id = 1; id <= 500_000; id++) {
    keys.add('key', id)
    keys.deleteBefore(id)
  }
  await collect()
  expect(process.memoryUsage().heapUsed - before).toBeLessThan(1_500_000)
  expect(keys.idOf('key')).toBe(500_000)
})

it('a nested publish finds the key of an event that is being delivered, or waits to be', async () => {
  const bus = new EventBus()
  const nested: unknown[] = []
  const filter = ({ id }: { id: number }) => {
    if (id === 1) nested.push(...['a', 'b', 'b'].map((key) => pay(bus, key)?.id))
    return true
  }
  const subscriptions = [bus.subscribe(), bus.subscribe({ filter }), bus.subscribe()]
  pay(bus, 'a')
  expect(nested).toEqual([1, 2, 2])
  for (const subscription of subscriptions) {
    expect((await drained(subscription)).values.map(({ id }) => id)).toEqual([1, 2])
  }
})

it('a getter of the input that publishes with the same key comes first', () => {
  const bus = new EventBus()
  const input = {
    type: 'paid',
    get data() {
      pay(bus, 'a', 'inner')
      return 'outer'
    },
  }
  expect(bus.publish(input, { idempotencyKey: 'a' })).toMatchObject({ id: 1, data: 'inner' })
  expect(bus.lastEventId).toBe(1)
})

it('a string in place of the options is no key, and gets one warning that omits it', () => {
  const bus = new EventBus()
  for (const id of [1, 2]) expect(bus.publish({ type: 'paid' }, 'secret')?.id).toBe(id)
  expect(printed).toEqual(['resumable-bus: publish ignores a string. Did you mean { idempotencyKey }?'])
})

it('the index that map passes gets no warning', () => {
  const bus = new EventBus()
  expect([{ type: 'a' }, { type: 'b' }].map(bus.publish, bus)).toMatchObject([{ id: 1 }, { id: 2 }])
  expect(printed).toEqual([])
})
