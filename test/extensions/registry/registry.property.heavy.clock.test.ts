import * as fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { BusRegistry, type EventBus, type Subscription } from '../../../src/index.ts'
import { framesOf } from '../../support/bus/reading.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'

const IDLE_MS = 1000

type Step =
  | { do: 'get' | 'publish' | 'subscribe' | 'leave'; name: 'a' | 'b'; which: number }
  | { do: 'wait'; ms: number }

const steps: fc.Arbitrary<Step[]> = fc.array(
  fc.oneof(
    {
      weight: 4,
      arbitrary: fc.record({
        do: fc.constantFrom('get' as const, 'publish' as const, 'subscribe' as const, 'leave' as const),
        name: fc.constantFrom('a' as const, 'b' as const),
        which: fc.nat(5),
      }),
    },
    {
      weight: 3,
      arbitrary: fc.record({
        do: fc.constant('wait' as const),
        ms: fc.constantFrom(1, 400, 999, 1000, 3000),
      }),
    },
  ),
  { maxLength: 30 },
)

/** Everybody who has to do with one name, and what they must see. */
class Room {
  readonly held: EventBus[] = []
  readonly readers: { subscription: Subscription; expected: number[] }[] = []
  published = 0
  lastUsedAt = -Infinity

  isKept(now: number): boolean {
    return this.readers.length > 0 || now - this.lastUsedAt < IDLE_MS
  }

  async leave(which: number): Promise<void> {
    const [reader] = this.readers.splice(which % this.readers.length, 1)
    if (reader === undefined) return
    expect(await framesOf(reader.subscription)).toEqual(reader.expected)
    await reader.subscription.return()
  }
}

beforeEach(() => {
  vi.useFakeTimers()
})
afterEach(() => {
  vi.useRealTimers()
})

describe('a registry', () => {
  it(
    'keeps what is in use and nothing else, and all who hold a bus of one name hear each other',
    async () => {
      await fc.assert(
        fc.asyncProperty(steps, async (steps) => {
          const registry = new BusRegistry({ idleMs: IDLE_MS })
          const rooms = { a: new Room(), b: new Room() }
          let now = 0
          for (const step of steps) {
            if (step.do === 'wait') {
              vi.advanceTimersByTime(step.ms)
              now += step.ms
            } else {
              const room = rooms[step.name]
              const bus = room.held[step.which % room.held.length]
              if (step.do === 'get') {
                if (!room.isKept(now)) room.lastUsedAt = now
                room.held.push(registry.get(step.name))
              } else if (step.do === 'leave') {
                if (room.readers.length > 0) room.lastUsedAt = now
                await room.leave(step.which)
              } else if (bus !== undefined && step.do === 'publish') {
                bus.publish({ type: 'tick' })
                room.published++
                room.lastUsedAt = now
                for (const { expected } of room.readers) expected.push(room.published)
              } else if (bus !== undefined) {
                room.readers.push({ subscription: bus.subscribe(), expected: [] })
              }
            }
            const kept = Object.entries(rooms).filter(([, room]) => room.isKept(now))
            expect(registry.size).toBe(kept.length)
            for (const [name, room] of kept) expect(registry.peek(name)).toBe(room.held[0])
          }
          for (const room of Object.values(rooms)) while (room.readers.length > 0) await room.leave(0)
          await registry.close()
          expect(vi.getTimerCount()).toBe(0)
        }),
        runs(150),
      )
    },
    PROPERTY_TIMEOUT,
  )
})
