import { describe, expect, it } from 'vitest'
import { type Gap, handleEvents } from '../../../src/extensions/router/index.ts'
import { BoundedAsyncQueue, type BusLike, EventBus, type Frame } from '../../../src/index.ts'
import { publish } from '../../support/bus/bus.ts'
import { EPOCH } from '../../support/bus/frames.ts'
import { flush } from '../../support/bus/reading.ts'
import { SlowHandler } from '../../support/router/router.ts'

it('a subscriber that comes with a cursor of another epoch is told of the gap, and gets all that is there', async () => {
  const bus = new EventBus({ epoch: 'second', ringSize: 2 })
  publish(bus, 4)
  const gaps: Gap[] = []
  const seen: number[] = []
  const onGap = (gap: Gap) => gaps.push(gap)
  handleEvents(bus, { lastEventId: 3, epoch: 'first', onGap }, ({ id }) => seen.push(id))
  await flush()
  expect(gaps).toEqual([{ from: 1, to: 2 }])
  expect(seen).toEqual([3, 4])
  handleEvents(bus, { lastEventId: 3, epoch: 'second', onGap }, ({ id }) => seen.push(id))
  await flush()
  expect(gaps).toHaveLength(1)
  expect(seen).toEqual([3, 4, 4])
})

describe('a subscriber whose stream goes on in a new epoch', () => {
  /** A bus with one subscription, whose frames the test gives. */
  class GivenFrames extends BoundedAsyncQueue<Frame> {
    readonly position = Infinity
    readonly bus = { epoch: EPOCH, lastEventId: 0, subscribe: () => this } as unknown as BusLike

    constructor() {
      super({ maxSize: Infinity })
    }

    receive(resolve: (result: IteratorResult<Frame>) => void): void {
      void this.next().then(resolve)
    }

    async publish(...ids: number[]): Promise<void> {
      for (const id of ids) this.push({ id, v: 1, type: 'tick', data: undefined })
      await flush()
    }

    beginAnew(earliestAvailableId: number): void {
      const data = {
        reason: 'epoch_reset',
        lastDeliveredId: 8,
        earliestAvailableId,
        epoch: 'renewed',
      } as const
      this.forcePush({ v: 1, type: 'state_resync_required', data })
    }
  }

  it('gets the new ids, though they are lower, and is told of the gap', async () => {
    const stream = new GivenFrames()
    const seen: number[] = []
    const gaps: Gap[] = []
    handleEvents(stream.bus, { onGap: (gap) => gaps.push(gap) }, ({ id }) => seen.push(id))
    await stream.publish(7, 8)
    stream.beginAnew(3)
    await stream.publish(3, 4)
    expect(seen).toEqual([7, 8, 3, 4])
    expect(gaps).toEqual([{ from: 1, to: 2 }])
  })

  it('has its position below what runs of the new epoch, also where a call of the old one still runs', async () => {
    const stream = new GivenFrames()
    const slow = new SlowHandler()
    const handle = handleEvents(stream.bus, { concurrency: 2, onGap: () => {} }, slow.handle)
    await stream.publish(8)
    stream.beginAnew(1)
    await stream.publish(1)
    expect(slow.started).toEqual([8, 1])
    expect(handle.position).toBe(0)
  })
})
