/* A projection with `load` and `save`, from one process to the next. */

import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createProjection, type Snapshot } from '../../../src/extensions/state/index.ts'
import { type BusLike, EventBus } from '../../../src/index.ts'
import { publish } from '../../support/bus/bus.ts'
import { TestFile } from '../../support/sqlite/bus.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }))
afterEach(() => void vi.useRealTimers())

/** Counts events, and saves no epoch. */
function countVotes(bus: BusLike, table: { row?: Snapshot<number>; saves?: number }) {
  const votes = createProjection(bus, {
    initial: 0,
    reduce: (count) => count + 1,
    load: async () => table.row,
    save({ data, lastEventId }) {
      table.row = { data, lastEventId }
      table.saves = (table.saves ?? 0) + 1
    },
  })
  onTestFinished(() => votes.close())
  return votes
}

describe('a saved state without its epoch', () => {
  it('skips none of the events that a new bus gets, also while it loads', async () => {
    const bus = new EventBus()
    const votes = countVotes(bus, { row: { data: 5, lastEventId: 5 } })
    publish(bus, 2)
    await votes.ready
    publish(bus, 6)
    expect(votes.value).toBe(13)
  })

  it('counts nothing twice on the bus that it was saved from', async () => {
    const bus = new EventBus()
    publish(bus, 8)
    const votes = countVotes(bus, { row: { data: 5, lastEventId: 5 } })
    await votes.ready
    expect(votes.value).toBe(8)
  })
})

it('a state that load reads from the tables after a lookup keeps its ID', async () => {
  const bus = new EventBus()
  const load = () => Promise.resolve().then(() => ({ data: bus.lastEventId, lastEventId: bus.lastEventId }))
  const votes = createProjection(bus, { initial: 0, reduce: (count) => count + 1, load, save() {} })
  onTestFinished(() => votes.close())
  publish(bus, 3)
  await votes.ready
  expect(votes.value).toBe(3)
})

describe.each([
  ['in memory', () => new EventBus()],
  ['on SQLite', () => TestFile.forTest().open()],
])('a process that runs out of work, %s,', (_, open) => {
  it('saves its unsaved changes, but only once', async () => {
    const listeners = process.listenerCount('beforeExit')
    const bus = open()
    const table = {}
    await countVotes(bus, table).ready
    for (const count of [3, 1]) {
      for (let n = 0; n < count; n++) await bus.publish({ type: 'vote' })
      await vi.advanceTimersByTimeAsync(0)
      process.emit('beforeExit', 0)
      await vi.advanceTimersByTimeAsync(0)
      expect(table).toEqual({ row: { data: 3, lastEventId: 3 }, saves: 1 })
    }
    expect(process.listenerCount('beforeExit')).toBe(listeners)
  })
})

it('a subclass whose subscribe replaces the signal keeps no subscriber for a projection', () => {
  class Timed extends EventBus {
    override subscribe(options = {}) {
      return super.subscribe({ ...options, signal: new AbortController().signal })
    }
  }
  const bus = new Timed()
  createProjection(bus, { initial: 0, reduce: (count) => count + 1 })
  expect(bus.subscriberCount).toBe(0)
})
