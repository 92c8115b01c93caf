/* What the memory budget may take from the subscribers of any backend. Needs an isolated test file that calls `useTinyBudget`. */

import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import type { Frame, Subscription } from '../../src/index.ts'
import { complete, range } from '../support/bus/frames.ts'
import { closeKeepingQueue, flood, LARGE_TEXT } from '../support/bus/tiny-budget.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { type ConformingBus, nextFrame, type OpenOptions, publishEvent, read } from './world.ts'

const kind = fc.record({
  resumes: fc.boolean(),
  replays: fc.boolean(),
  hasRead: fc.boolean(),
  every: fc.constantFrom(1, 1, 3, 20),
})
type Kind = typeof kind extends fc.Arbitrary<infer Value> ? Value : never

const step = fc.oneof(
  { weight: 3, arbitrary: fc.record({ large: fc.integer({ min: 1, max: 60 }) }) },
  { weight: 1, arbitrary: fc.record({ small: fc.constantFrom(3, 300) }) },
  { weight: 2, arbitrary: fc.record({ subscribe: kind }) },
  { weight: 3, arbitrary: fc.record({ read: fc.nat(9), count: fc.constantFrom(1, 5, 40, 280) }) },
  { weight: 1, arbitrary: fc.record({ close: fc.nat(9) }) },
  { weight: 1, arbitrary: fc.constant({ floodElsewhere: true }) },
)

/** Checks each frame of one subscription. */
class Reader {
  readonly subscription: Subscription<Frame>
  readonly #bus: ConformingBus
  readonly #kind: Kind
  /** Every wanted event up to this ID has arrived or was announced. */
  #position: number
  #closedAt = Infinity
  #isReplaying: boolean
  #isOver = false
  losses = 0

  constructor(bus: ConformingBus, kind: Kind) {
    this.#bus = bus
    this.#kind = kind
    this.#isReplaying = kind.replays
    this.#position = kind.replays ? 0 : bus.lastEventId
    this.subscription = bus.subscribe({
      warnings: false,
      ...(kind.every > 1 && { filter: ({ id }) => id % kind.every === 0 }),
      ...(kind.resumes && { onEvicted: 'resume' }),
      ...(kind.replays && { lastEventId: 0 }),
    })
    if (kind.hasRead) this.subscription[Symbol.asyncIterator]()
  }

  get #nextId(): number {
    return (Math.floor(this.#position / this.#kind.every) + 1) * this.#kind.every
  }

  get #isOwed(): boolean {
    return !this.#isOver && this.#nextId <= Math.min(this.#closedAt, this.#bus.lastEventId)
  }

  close(): void {
    this.#closedAt = Math.min(this.#closedAt, this.#bus.lastEventId)
    closeKeepingQueue(this.subscription)
  }

  async read(count: number): Promise<void> {
    for (let n = 0; n < count && this.#isOwed; n++) await this.#readFrame()
  }

  /** After the end of the bus. */
  async finish(): Promise<void> {
    while (!this.#isOver) await this.#readFrame()
    expect(await nextFrame(this.subscription)).toBeUndefined()
  }

  async #readFrame(): Promise<void> {
    const frame = await nextFrame(this.subscription)
    if (!frame) {
      expect(this.#isOwed, `ended silently after ${this.#position}`).toBe(false)
      this.#isOver = true
    } else if (frame.id !== undefined) {
      if (frame.id !== this.#nextId || frame.id > this.#closedAt)
        throw new Error(`got ${frame.id} after ${this.#position}, closed at ${this.#closedAt}`)
      this.#position = frame.id
    } else if (frame.type === 'replay_complete') this.#isReplaying = false
    else if (frame.type === 'state_resync_required') {
      expect(this.#kind.resumes || this.#isReplaying, 'it may read beyond a gap').toBe(true)
      this.#checkLoss(frame.data.lastDeliveredId as number)
      this.#position = frame.data.earliestAvailableId - 1
    } else if (frame.type === 'client_evicted') {
      const isOpen = this.#closedAt === Infinity && !this.#bus.ended
      expect(this.#kind.resumes && isOpen, 'it should have resumed').toBe(false)
      this.#checkLoss(frame.data.droppedAfter)
      this.#isOver = true
    }
  }

  #checkLoss(after: number): void {
    this.losses++
    expect(after).toBeGreaterThanOrEqual(this.#position)
    expect(after).toBeLessThan(this.#nextId)
  }
}

const publishAll = (bus: ConformingBus, count: number, data: string) =>
  Promise.all(range(1, count).map(() => publishEvent(bus, { type: 'text', data })))

export function budget(
  open: (options: OpenOptions) => ConformingBus | Promise<ConformingBus>,
  { isStored = true, numRuns = 15 } = {},
): void {
  it('every event arrives once and in order, or is announced', { timeout: PROPERTY_TIMEOUT }, async () => {
    const seen = { releasedQueues: 0, losses: 0 }
    const kinds = fc.array(kind, { minLength: 3, maxLength: 5 })
    const steps = fc.array(step, { minLength: 8, maxLength: 16 })
    const model = fc.asyncProperty(kinds, steps, fc.boolean(), async (kinds, steps, closesBus) => {
      const bus = await open({ onDiagnostic() {} })
      try {
        const readers = kinds.map((kind) => new Reader(bus, kind))
        for (const step of steps) {
          const queued = readers.map(({ subscription }) => subscription.queued)
          if ('read' in step) await readers[step.read % readers.length]?.read(step.count)
          else if ('close' in step) readers[step.close % readers.length]?.close()
          else if ('subscribe' in step) readers.push(new Reader(bus, step.subscribe))
          else {
            if ('large' in step) await publishAll(bus, step.large, LARGE_TEXT)
            else if ('small' in step) await publishAll(bus, step.small, '')
            else flood().close()
            // Only the budget shortens a queue that nobody reads.
            if (readers.some(({ subscription }, at) => subscription.queued < (queued[at] as number)))
              seen.releasedQueues++
          }
        }
        await (closesBus ? bus.close() : bus.end())
        flood().close()
        for (const reader of readers) {
          await reader.finish()
          seen.losses += reader.losses
        }
      } finally {
        await bus.close({ drain: false })
      }
    })
    // Shrinking a plan whose reader hangs would use up the time, and hide the plan.
    await fc.assert(model, { ...runs(numRuns), endOnFailure: true })
    expect(seen.releasedQueues).toBeGreaterThan(0)
    if (!isStored) expect(seen.losses).toBeGreaterThan(0)
  })

  if (!isStored) return

  it('deletes no stored event, so a subscriber whose queue or replay was released misses none', async () => {
    const bus = await open({})
    const stalled = bus.subscribe({ warnings: false })
    await publishAll(bus, 20, LARGE_TEXT)
    const replaying = bus.subscribe({ lastEventId: 0, warnings: false })
    expect(await read(replaying, 1)).toEqual([1])
    await publishAll(bus, 130, LARGE_TEXT)
    flood().close()
    expect([stalled.queued < 150, bus.earliestAvailableId]).toEqual([true, 1])
    expect(await read(stalled, 150)).toEqual(range(1, 150))
    expect(await read(replaying, 150)).toEqual([...range(2, 20), complete(20, 20), ...range(21, 150)])
    await bus.close()
  })
}
