import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { type BusEvent, BusRegistry, EventBus, type Frame, type Subscription } from '../../../src/index.ts'
import { sizeOf } from '../../support/bus/bus.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'

interface Limits {
  readonly ringSize: number
  readonly maxRingBytes: number | undefined
}

const sum = (numbers: number[]) => numbers.reduce((total, number) => total + number, 0)
const memoryOf = (bytes: number) => 2 * bytes + 640

/** The retained events of all rooms in one list, oldest first. */
class Model {
  events: { room: string; id: number; bytes: number }[] = []
  readonly #maxTotalBytes: number

  constructor(maxTotalBytes: number) {
    this.#maxTotalBytes = maxTotalBytes
  }

  get totalBytes(): number {
    return this.events.reduce((total, { bytes }) => total + memoryOf(bytes), 0)
  }

  of(room: string): Model['events'] {
    return this.events.filter((event) => event.room === room)
  }

  add(room: string, id: number, bytes: number, { ringSize, maxRingBytes = Infinity }: Limits): void {
    this.events.push({ room, id, bytes })
    if (memoryOf(bytes) > this.#maxTotalBytes) this.clear(room)
    const own = this.of(room)
    while (own.length > ringSize || own.reduce((total, event) => total + event.bytes, 0) > maxRingBytes) {
      this.events.splice(this.events.indexOf(own.shift() as Model['events'][0]), 1)
    }
    while (this.totalBytes > this.#maxTotalBytes) this.events.shift()
  }

  clear(room: string): void {
    this.events = this.events.filter((event) => event.room !== room)
  }
}

function replayOf(subscription: Subscription): (number | string)[] {
  const frames: Frame[] = []
  while (frames.at(-1)?.type !== 'replay_complete') frames.push(subscription.tryNext() as Frame)
  void subscription.return()
  return frames.slice(0, -1).map((frame) => frame.id ?? frame.type)
}

const ROOMS = ['a', 'b', 'c', 'd']
const room = fc.constantFrom(...ROOMS)
const limits = fc.record({
  ringSize: fc.constantFrom(0, 1, 2, 5, 9, 8000),
  maxRingBytes: fc.option(fc.integer({ min: 40, max: 2000 }), { nil: undefined }),
})
const step = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      room,
      // A long burst leaves enough stale entries to compact the budget's queue.
      count: fc.constantFrom(1, 1, 1, 2, 3, 7, 20, 1100),
      data: fc.oneof(fc.string({ unit: 'binary' }), fc.constantFrom('x'.repeat(500), 'x'.repeat(4000))),
    }),
  },
  fc.record({ room, action: fc.constantFrom('delete', 'resume', 'resume') }),
)

it(
  'maxTotalBytes retains the newest events that fit, and announces the rest as gone',
  async () => {
    const property = fc.property(
      fc.integer({ min: 1, max: 20_000 }),
      fc.array(limits, { minLength: ROOMS.length, maxLength: ROOMS.length }),
      fc.array(step, { maxLength: 40, size: 'max' }),
      (maxTotalBytes, allLimits, steps) => {
        const limitsOf = (name: string) => allLimits[ROOMS.indexOf(name)] as Limits
        const rooms = new BusRegistry({
          maxTotalBytes,
          idleMs: 0,
          create: (name) => new EventBus({ ...limitsOf(name), maxQueued: Infinity }),
        })
        const model = new Model(maxTotalBytes)
        const replays: { subscription: Subscription; expected: (number | string)[] }[] = []
        let published = 0

        for (const step of steps) {
          const bus = rooms.get(step.room)
          if ('count' in step) {
            const input = { type: 'é', data: step.data }
            const bytesWithoutId = sizeOf({ id: 0, v: 1, ...input }) - 1
            for (let n = 0; n < step.count; n++) {
              const { id } = bus.publish(input) as BusEvent
              model.add(step.room, id, bytesWithoutId + `${id}`.length, limitsOf(step.room))
            }
            published += step.count
          } else if (step.action === 'delete') {
            rooms.delete(step.room)
            model.clear(step.room)
          } else {
            const ids = model.of(step.room).map(({ id }) => id)
            const expected = ids.length < bus.lastEventId ? ['state_resync_required', ...ids] : ids
            replays.push({ subscription: bus.subscribe({ lastEventId: 0 }), expected })
          }
          for (const name of ROOMS) {
            expect(rooms.peek(name)?.stats().ringEvents ?? 0).toBe(model.of(name).length)
          }
          expect(rooms.stats()).toMatchObject({
            published,
            ringEvents: model.events.length,
            ringBytes: sum(model.events.map(({ bytes }) => bytes)),
            totalBytes: model.totalBytes,
          })
        }
        // Read last: a replay is complete, whatever was dropped after it began.
        for (const { subscription, expected } of replays) expect(replayOf(subscription)).toEqual(expected)
      },
    )
    await fc.assert(property, runs(100))
  },
  PROPERTY_TIMEOUT,
)
