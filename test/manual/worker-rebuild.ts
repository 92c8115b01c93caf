/** When the two workers of docs/guides/handlers.md rebuild. */

import { expect, test } from 'vitest'
import { type BusEvent, type BusLike, EventBus } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'

interface Task {
  handle(event: BusEvent): Promise<void>
  rebuild(): Promise<void>
}
type Step = number | 'rebuild'

/** Has the events 91 to 100, and has ended. */
function fullLog(): EventBus {
  const bus = new EventBus({ ringSize: 10 })
  for (const _ of range(1, 100)) bus.publish({ type: 'paid' })
  bus.end()
  return bus
}

/** `run` starts a new worker, and resolves when the bus has ended. */
export function testRebuilds(run: (bus: BusLike, task: Task) => Promise<void>): void {
  /** `deleted` says how many events are deleted during the first time of a step. */
  async function stepsWhile(deleted: Partial<Record<Step, number>>): Promise<Step[]> {
    const bus = fullLog()
    const done: Step[] = []
    async function step(name: Step) {
      const count = done.includes(name) ? undefined : deleted[name]
      if (count) bus.trim(bus.earliestAvailableId - 1 + count)
      done.push(name)
    }
    await run(bus, { handle: ({ id }) => step(id), rebuild: () => step('rebuild') })
    return done
  }

  test('a rebuild covers the events that are deleted while it runs', async () => {
    expect(await stepsWhile({ rebuild: 3 })).toEqual(['rebuild', ...range(94, 100)])
    expect(await stepsWhile({ rebuild: 10 })).toEqual(['rebuild'])
  })

  test('a gap after a handled event needs another rebuild', async () => {
    expect(await stepsWhile({ 91: 3 })).toEqual(['rebuild', 91, 'rebuild', ...range(94, 100)])
  })

  test.each([
    [92, 1],
    [93, 2],
  ])('a rebuild that starts at event 92 and outlasts event %i makes %i in all', async (deleted, count) => {
    const bus = fullLog()
    let rebuilds = 0
    // As on a shared bus, the later events are stored without being queued for the worker.
    Object.defineProperty(bus, 'lastEventId', { get: () => (rebuilds === 0 ? 92 : 100) })
    await run(bus, { handle: async () => {}, rebuild: async () => void (++rebuilds && bus.trim(deleted)) })
    expect(rebuilds).toBe(count)
  })
}
