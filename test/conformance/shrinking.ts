/* Who may shrink a stored log: a bus with a `ringSize`, but never one with default options. */

import { expect, it, onTestFinished, vi } from 'vitest'
import type { BusLike } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'

export interface Limits {
  readonly ringSize?: number
  readonly maxRingBytes?: number
  readonly maxAgeMs?: number
  readonly readOnly?: boolean
}

export interface StoredLog {
  open(limits: Limits): Promise<BusLike>
  /** Makes the stored events older than `MAX_AGE_MS`. */
  age(): Promise<void>
}

export const MAX_AGE_MS = 3_600_000

const LARGE = { ringSize: 100_000 }
const LARGE_IN_BYTES = { ...LARGE, maxRingBytes: 50_000 }
const KILOBYTE = 'x'.repeat(1000)
/** More than a default ring has, with the spare entries of any backend. */
const LONG = 10_500
const BATCH = 500

/** Declares the tests. `create` returns a new, empty log. */
export function shrinkingRules(create: () => Promise<StoredLog>): void {
  vi.setConfig({ testTimeout: 60_000 })

  async function setUp() {
    const log = await create()
    async function open(limits: Limits = {}): Promise<BusLike> {
      const bus = await log.open(limits)
      onTestFinished(() => bus.close())
      return bus
    }
    async function visit(limits: Limits, count = 0, data = ''): Promise<void> {
      const bus = await open(limits)
      await publish(bus, count, data)
      await bus.close()
    }
    /** Asks a bus with a larger ring than any other, which then is the stored one. So a test calls it last. */
    async function countStored(): Promise<number> {
      const bus = await open({ ringSize: 1_000_000 })
      return bus.lastEventId + 1 - bus.earliestAvailableId
    }
    return { open, visit, countStored, age: () => log.age() }
  }

  it('keeps a larger ring, lets it grow, and replays it', async () => {
    const { open, visit, countStored } = await setUp()
    await visit(LARGE, LONG)
    const bus = await open()
    await publish(bus, BATCH)
    expect(await replayOf(bus)).toEqual(range(1, LONG + BATCH))
    await bus.close()
    expect(await countStored()).toBe(LONG + BATCH)
  })

  it('fills a larger ring that has no events yet, up to its size', async () => {
    const { open, visit, countStored } = await setUp()
    await visit({ ringSize: LONG })
    await visit({}, LONG + 3000)
    const bus = await open()
    expect(bus.earliestAvailableId).toBe(3001)
    await bus.close()
    expect(await countStored()).toSatisfy(isBetween(LONG, LONG + 2000))
  })

  it('keeps the byte limit of a larger ring', async () => {
    const { visit, countStored } = await setUp()
    await visit(LARGE_IN_BYTES, 1)
    await visit({}, 3 * BATCH, KILOBYTE)
    expect(await countStored()).toSatisfy(isBetween(40, BATCH + 50))
  })

  it.each([10_000_000, Infinity])('prefers its own byte limit of %d', async (maxRingBytes) => {
    const { visit, countStored } = await setUp()
    await visit(LARGE_IN_BYTES, 1)
    await visit({ maxRingBytes }, 3 * BATCH, KILOBYTE)
    expect(await countStored()).toBe(1 + 3 * BATCH)
  })

  it('does not keep a byte limit that the app has removed', async () => {
    const { visit, countStored } = await setUp()
    await visit(LARGE_IN_BYTES, 1)
    await visit(LARGE)
    await visit({}, 3 * BATCH, KILOBYTE)
    expect(await countStored()).toBe(1 + 3 * BATCH)
  })

  it('does not keep the limits of a smaller ring', async () => {
    const { visit, countStored } = await setUp()
    await visit({ ringSize: 100, maxRingBytes: 50_000 }, 1)
    await visit({}, 5 * BATCH, KILOBYTE)
    expect(await countStored()).toBe(1 + 5 * BATCH)
  })

  it('does not keep the age limit of a larger ring', async () => {
    const { open, visit, countStored, age } = await setUp()
    await visit({ ...LARGE, maxAgeMs: MAX_AGE_MS }, 1)
    await visit({}, 1)
    await age()
    const bus = await open()
    await publish(bus, 1)
    expect(await replayOf(bus)).toEqual([1, 2, 3])
    await bus.close()
    expect(await countStored()).toBe(3)
  })

  it.each([100, 8000])('follows an app that lowers its ringSize to %i', async (ringSize) => {
    const { visit, countStored } = await setUp()
    await visit(LARGE, LONG)
    await visit({ ringSize })
    await visit({}, 2 * BATCH)
    expect(await countStored()).toSatisfy(isBetween(ringSize + 1, 10_000))
  })

  it.each([100, 8000, 8500])(
    'leaves it to a bus with a ringSize of %i to shrink the log',
    async (ringSize) => {
      const { visit, countStored } = await setUp()
      await visit(LARGE, LONG)
      await visit({ ringSize }, BATCH)
      expect(await countStored()).toSatisfy(isBetween(ringSize, ringSize + 2000))
    },
  )

  it('keeps a larger ring that came after it was opened', async () => {
    const { open, visit, countStored } = await setUp()
    const early = await open()
    await publish(early, 1)
    await visit(LARGE, LONG)
    await publish(early, BATCH)
    await early.close()
    expect(await countStored()).toBe(1 + LONG + BATCH)
  })

  it('is not misled by a read-only bus with a small ring', async () => {
    const { open, visit, countStored } = await setUp()
    await visit(LARGE, LONG)
    const small = await open({ readOnly: true, ringSize: 100 })
    expect(small.earliestAvailableId).toBe(LONG - 99)
    await visit({}, BATCH)
    const all = await open({ readOnly: true })
    expect(all.earliestAvailableId).toBe(1)
    expect(await countStored()).toBe(LONG + BATCH)
  })
}

async function publish(bus: BusLike, count: number, data = ''): Promise<void> {
  for (let left = count; left > 0; left -= BATCH)
    await Promise.all(range(1, Math.min(left, BATCH)).map(() => bus.publish({ type: 'tick', data })))
}

/** A control frame appears as its type. */
async function replayOf(bus: BusLike): Promise<(number | string)[]> {
  const frames: (number | string)[] = []
  for await (const { id, type } of bus.subscribe({ lastEventId: 0 })) {
    if (type === 'replay_complete') break
    frames.push(id ?? type)
  }
  return frames
}

function isBetween(min: number, max: number): (count: number) => boolean {
  return (count) => count >= min && count <= max
}
