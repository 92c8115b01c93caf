import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { busOf } from '../../support/mcp/bus-of.ts'
import { createEventStore, isUnknown, note, numbers, replay, storeNotes } from '../../support/mcp/mcp.ts'

describe('the caps', () => {
  it('bound the whole store by count: 8000 of 100,000 messages, though each had a stream of its own', async () => {
    const store = createEventStore()
    const bus = await busOf(store)
    const ids = await Promise.all(numbers(1, 100_000).map((n) => store.storeEvent(`stream ${n}`, note(n))))
    expect(bus.stats()).toMatchObject({ published: 100_001, ringEvents: 8000, subscribers: [] })
    expect(bus.stats().ringBytes).toBeLessThan(16_777_216)
    // The last IDs of 10,000 more streams are remembered.
    expect(await isUnknown(store, ids.at(-18_000) as string)).toBe(false)
    expect(await isUnknown(store, ids.at(-18_001) as string)).toBe(true)
    expect(await store.getStreamIdForEventId(ids.at(-8000) as string)).toBe('stream 92001')
  })

  it('bound the whole store by bytes, names of streams included: 16 MiB', async () => {
    const store = createEventStore({ ringSize: Infinity })
    const bus = await busOf(store)
    for (const n of numbers(1, 40))
      await store.storeEvent(`${n}${'x'.repeat(2 ** 19)}`, note('x'.repeat(2 ** 19)))
    expect(bus.stats().ringBytes).toBeLessThanOrEqual(16_777_216)
    expect(bus.stats().ringEvents).toBe(15)
  })

  it('are no caps on replays at a time', async () => {
    const store = createEventStore()
    const [id = ''] = await storeNotes(store, 's', 1, 2)
    const replayed = await Promise.all(numbers(1, 5000).map(() => replay(store, id)))
    expect(new Set(replayed.map(({ notes }) => notes.join()))).toEqual(new Set(['2']))
  })
})

it('with a ttlMs longer than a timer can wait, messages stay as long', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] })
  onTestFinished(() => void vi.useRealTimers())
  const store = createEventStore({ ttlMs: 3e9 })
  const [id = ''] = await storeNotes(store, 's', 1, 2)
  vi.advanceTimersByTime(2.9e9)
  expect((await replay(store, id)).notes).toEqual([2])
  vi.advanceTimersByTime(0.1e9)
  expect(await isUnknown(store, id)).toBe(true)
})
