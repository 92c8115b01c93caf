/** Reads in a turn whose events have yet to be committed. */

import { expect, it } from 'vitest'
import type { Subscription } from '../../../src/index.ts'
import { type Notation, notationOf, range } from '../../support/bus/frames.ts'
import { framesOf } from '../../support/bus/reading.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'

function readNow(subscription: Subscription): Notation[] {
  const frames: Notation[] = []
  for (let frame = subscription.tryNext(); frame; frame = subscription.tryNext())
    frames.push(notationOf(frame))
  return frames
}

it('a subscriber that keeps up leaves the pending events to the end of the turn', async () => {
  const bus = TestFile.forTest().open()
  const subscription = bus.subscribe()
  publishNotes(bus, 1, 3)
  expect([readNow(subscription), await framesOf(subscription)]).toEqual([[], [1, 2, 3]])
})

it('a catch-up includes the pending events', () => {
  const bus = TestFile.forTest().open()
  const subscription = bus.subscribe({ maxQueued: 2, onEvicted: 'resume', warnings: false })
  publishNotes(bus, 1, 4)
  expect(bus.lastEventId).toBe(4)
  publishNotes(bus, 5, 8)
  expect(readNow(subscription)).toEqual(range(1, 8))
})

it('a subscriber that the pending events leave too far behind gets one client_evicted', () => {
  const { bus } = TestFile.forTest().observed({ ringSize: 10 })
  const subscription = bus.subscribe({ warnings: false })[Symbol.asyncIterator]()
  publishNotes(bus, 1, 260)
  expect(bus.lastEventId).toBe(260)
  for (const _ of range(1, 256)) subscription.tryNext()
  publishNotes(bus, 261, 280)
  expect(readNow(subscription)).toMatchObject([{ type: 'client_evicted', droppedAfter: 256 }])
})
