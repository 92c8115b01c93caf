import { describe, expect, it } from 'vitest'
import type { EventBus } from '../../src/index.ts'
import { busWith, observedBus, publish, publishBytes } from '../support/bus/bus.ts'
import { DONE, evicted, resync, warning } from '../support/bus/frames.ts'
import { framesOf, take } from '../support/bus/reading.ts'

describe('the backlog', () => {
  it('does not hold what was handed to a reader that waits, also when all is published in one turn', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe({ maxQueued: 1, warnings: false })
    const nexts = [subscription.next(), subscription.next(), subscription.next()]
    publish(bus, 4)
    expect([subscription.closed, subscription.queued]).toEqual([false, 1])
    expect((await Promise.all(nexts)).map((result) => result.value?.id)).toEqual([1, 2, 3])
    expect(await take(subscription, 1)).toEqual([4])
  })
})

describe('the byte figures of a control frame', () => {
  it('are there where the subscriber has a byte cap', async () => {
    const bus = busWith(0, { maxQueuedBytes: 1000 })
    const subscription = bus.subscribe({ maxQueued: 2 })
    publishBytes(bus, 60)
    publishBytes(bus, 70)
    publishBytes(bus, 80)
    const figures = { queueSize: 2, maxQueued: 2, queuedBytes: 130, maxQueuedBytes: 1000 }
    expect(await framesOf(subscription)).toEqual([
      1,
      2,
      warning({ ...figures, lastEventId: 2 }),
      evicted({ ...figures, reason: 'queue_overflow', droppedAfter: 2 }),
      DONE,
    ])
  })

  it('are left out where bytes are not capped', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe({ maxQueued: 1 })
    publish(bus, 2)
    const frames = (await framesOf(subscription)) as object[]
    expect(Object.keys(frames[1] as object).sort()).toEqual(['lastEventId', 'maxQueued', 'queueSize', 'type'])
    expect(Object.keys(frames[2] as object).sort()).toEqual([
      'droppedAfter',
      'maxQueued',
      'queueSize',
      'reason',
      'type',
    ])
  })
})

describe('the first warning', () => {
  it('does not come in the same publish as the eviction', async () => {
    for (const maxQueued of [1, 2, 3]) {
      const { bus, reports } = observedBus()
      const subscription = bus.subscribe({ maxQueued })
      publish(bus, maxQueued)
      expect(reports.map((report) => report.type)).toEqual(['slow_client_warning'])
      expect(subscription.closed).toBe(false)
      publish(bus, 1)
      expect(reports.map((report) => report.type)).toEqual(['slow_client_warning', 'client_evicted'])
    }
  })

  it('names the event it stands behind when further ones were published inside the fan-out', async () => {
    const bus: EventBus = busWith(0)
    const subscription = bus.subscribe({ maxQueued: 1 })
    bus.subscribe({
      filter: (event) => {
        if (event.id === 1) bus.publish({ type: 'nested' })
        return false
      },
    })
    publish(bus, 1)
    expect((await framesOf(subscription)).slice(0, 2)).toEqual([
      1,
      warning({ queueSize: 1, maxQueued: 1, lastEventId: 1 }),
    ])
  })
})

describe('a warning by bytes', () => {
  it('comes for a single event larger than the cap, which fits an empty queue', async () => {
    const bus = busWith(0, { maxQueuedBytes: 100 })
    const subscription = bus.subscribe()
    publishBytes(bus, 500)
    expect(await framesOf(subscription)).toEqual([
      1,
      warning({ queueSize: 1, maxQueued: 256, lastEventId: 1, queuedBytes: 500, maxQueuedBytes: 100 }),
    ])
  })
})

describe('a subscriber that catches up', () => {
  it('is told of a trim that comes between the end of its bus and its next read', async () => {
    const bus = busWith(0)
    const subscription = bus.subscribe({ maxQueued: 2, onEvicted: 'resume', warnings: false })
    publish(bus, 6)
    bus.end()
    bus.trim(4)
    expect(await framesOf(subscription)).toEqual([1, 2, resync('ring_evicted', 2, 5), 5, 6, DONE])
  })

  it('stays before the gap that evicts it', async () => {
    const { bus } = observedBus()
    const subscription = bus.subscribe({ warnings: false })[Symbol.asyncIterator]()
    publish(bus, 300)
    await take(subscription, 260)
    bus.trim(280)
    expect(await framesOf(subscription)).toMatchObject([{ type: 'client_evicted', droppedAfter: 260 }, DONE])
    expect(subscription.position).toBe(260)
  })
})

it('a warning does not count as queued, before or after it is read', () => {
  const bus = busWith(0, { onDiagnostic() {} })
  const subscription = bus.subscribe({ maxQueued: 4 })
  publish(bus, 4)
  const queued = [1, 2, 3, 4, 5].map(() => subscription.tryNext() && subscription.queued)
  expect(queued).toEqual([3, 2, 1, 1, 0])
})
