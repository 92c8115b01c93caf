/** What sharing a backlog must not change for a reader. A process of their own keeps the collections short. */

import { describe, expect, it } from 'vitest'
import type { EventBus, Subscription } from '../../src/index.ts'
import { busWith, publish, publishBytes } from '../support/bus/bus.ts'
import { range, warning } from '../support/bus/frames.ts'
import { take } from '../support/bus/reading.ts'
import { publishWatched } from '../support/bus/watched.ts'
import { Watched } from '../support/garbage.ts'
import { connect, ENDPOINTS, nextTurn } from '../support/http/crowd.ts'

const CROWD = 40

const crowdOf = (bus: EventBus) =>
  range(1, CROWD).map(() => bus.subscribe()) as [Subscription, ...Subscription[]]

describe('a reader in a crowd', () => {
  it('owns its batch', async () => {
    const bus = busWith(0)
    const [first, ...others] = crowdOf(bus)
    publish(bus, 2)
    const { value } = await first.batches().next()
    publish(bus, 1)
    expect(value?.splice(0).map(({ id }) => id)).toEqual([1, 2])
    for (const other of others) expect(await take(other, 3)).toEqual([1, 2, 3])
  })

  it('keeps its position when all the others have left', () => {
    const bus = busWith(0)
    const [last, ...others] = crowdOf(bus)
    publish(bus, 1)
    last.tryNext()
    for (const other of others) void other.return()
    expect(last.position).toBe(1)
  })

  it('is warned, and counts only events as queued', async () => {
    const bus = busWith(0, { maxQueued: 200 })
    const [slow] = crowdOf(bus)
    publish(bus, 152)
    const frames = await take(slow, 151)
    expect(frames).toEqual([...range(1, 150), warning({ queueSize: 150, maxQueued: 200, lastEventId: 150 })])
    expect(slow.queued).toBe(2)
  })

  it('is held to its byte limit', () => {
    const bus = busWith(0, { maxQueuedBytes: 250, onDiagnostic() {} })
    const [slow] = crowdOf(bus)
    for (const _ of range(1, 3)) publishBytes(bus, 100)
    expect([slow.queued, slow.evicted]).toEqual([2, true])
  })
})

it('a crowd keeps no event alive that went to its waiting reads', async () => {
  const bus = busWith(0, { ringSize: 0 })
  const watched = new Watched()
  for (const subscription of crowdOf(bus)) void subscription.next()
  publishWatched(bus, watched, 1)
  expect([await watched.alive(), bus.subscriberCount]).toEqual([[], CROWD])
})

it.each(Object.entries(ENDPOINTS))('%s sends a crowd each event of its bursts once', async (_, serve) => {
  const bus = busWith(0)
  const clients = await connect(serve, bus, CROWD)
  for (const first of [1, 6]) {
    for (const n of range(first, first + 4)) bus.publish({ type: 'said', data: { n } })
    while (clients.some(({ numbers }) => numbers.length < bus.lastEventId)) await nextTurn()
  }
  for (const { numbers } of clients) expect(numbers).toEqual(range(1, 10))
  bus.close()
})
