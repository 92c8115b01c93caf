/** Replays that have to ask the log before they serve an event. */

import { describe, expect, test, vi } from 'vitest'
import { complete, range, resync } from '../../support/bus/frames.ts'
import { flood, LARGE_TEXT, useTinyBudget } from '../../support/bus/tiny-budget.ts'
import { holdReply, open, readAll, settle, TICK, useFakeClock } from './scripted-log.ts'

useFakeClock()
useTinyBudget()

describe('an event that may have expired', () => {
  const maxAgeMs = 3_600_000

  /** A replay whose next read finds that a sync is due. The server's clock stands apart, so nothing expires there. */
  async function dueReplay(count: number) {
    const opened = await open({ maxAgeMs })
    for (const _ of range(1, count)) await opened.bus.publish({ type: 'large', data: LARGE_TEXT })
    const filter = vi.fn((_event: { id: number }) => true)
    const subscription = opened.bus.subscribe({ lastEventId: 0, filter })
    await settle()
    vi.advanceTimersByTime(maxAgeMs)
    return { ...opened, filter, subscription }
  }

  test('meets the filter once, though it waits for the log', async () => {
    const { subscription, filter, log } = await dueReplay(2)
    const reply = holdReply(log.sync)
    const frames = await readAll(subscription)
    expect(frames).toEqual([])
    await reply()
    expect(frames).toEqual([1, 2, complete(2, 2)])
    expect(filter.mock.calls.map(([{ id }]) => id)).toEqual([1, 2])
  })

  test('is not served if the log has deleted it', async () => {
    const { subscription, server } = await dueReplay(2)
    server.trimTo(2)
    expect(await readAll(subscription)).toEqual([resync('ring_evicted', 0, 2), 2, complete(1, 2)])
  })

  test('is served if the memory budget takes the replay while it waits', async () => {
    const { subscription, log } = await dueReplay(20)
    const reply = holdReply(log.sync)
    const frames = await readAll(subscription)
    flood().close()
    await reply()
    expect(frames).toEqual([...range(1, 20), complete(20, 20)])
  })
})

test('`from` counts in the log that has replaced the one that the bus knew', async () => {
  const { bus, server } = await open()
  for (const _ of range(1, 5)) await bus.publish(TICK)
  server.replace('other', 2)
  const frames = await readAll(bus.subscribe({ from: { last: 2 } }))
  expect(frames.filter((frame) => typeof frame === 'number')).toEqual([1, 2])
})

test('a bus with ringSize: 0 offers no event, also after one above maxRingBytes', async () => {
  const { bus } = await open({ ringSize: 0, maxRingBytes: 100 })
  await bus.publish({ type: 'large', data: 'x'.repeat(200) })
  expect(bus.earliestAvailableId).toBe(2)
})
