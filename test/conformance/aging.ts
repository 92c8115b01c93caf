/** `maxAgeMs` in real time. A slow machine only makes events older, so nothing here relies on one being young. See also age.clock.test.ts. */

import { expect, it } from 'vitest'
import { readHistory } from '../../src/index.ts'
import { complete, DONE } from '../support/bus/frames.ts'
import { until } from '../support/until.ts'
import {
  type ConformingBus,
  gap,
  pagedIds,
  publish,
  publishEvent,
  publishMany,
  read,
  rest,
  type World,
} from './world.ts'

const maxAgeMs = 150

/** Resolves when everything published so far has expired. Clocks count whole milliseconds. */
function expiry(): Promise<void> {
  const expiresAt = Date.now() + maxAgeMs + 2
  return until(() => Date.now() >= expiresAt)
}

export function aging({ open, busWith, has }: World): void {
  it.each([3_600_000, Number.MAX_SAFE_INTEGER, Infinity, 0])(
    '%d keeps new events, in their shape',
    async (maxAgeMs) => {
      const { bus } = await open({ maxAgeMs })
      const event = await publishEvent(bus, { type: 'a', data: 1 })
      const plain = await publishEvent((await open()).bus, { type: 'a', data: 1 })
      expect(Object.keys(event)).toEqual(Object.keys(plain))
      expect((await readHistory(bus)).events).toEqual([event])
      expect(await read(bus.subscribe({ lastEventId: 0 }), 2)).toEqual([1, complete(1, 1)])
    },
  )

  it.each([-1, 1.5, Number.NaN, '1000', null])('%s is refused', async (maxAgeMs) => {
    await expect(open({ maxAgeMs } as never)).rejects.toMatchObject({ code: 'invalid_argument' })
  })

  it('empties quiet and ended logs, not before their time, and continues the IDs and the epoch', async () => {
    const startedAt = Date.now()
    const [bus, ended] = [await busWith(3, { maxAgeMs }), await busWith(3, { maxAgeMs })]
    const { epoch } = bus
    await ended.end()
    await until(() => bus.earliestAvailableId === 4 && ended.earliestAvailableId === 4)
    expect(Date.now() - startedAt).toBeGreaterThanOrEqual(maxAgeMs - 1)
    expect(await rest(ended.subscribe({ lastEventId: 0 }))).toEqual([gap(ended, 0, 4), complete(0), DONE])
    expect(await publish(bus, 1)).toEqual([4])
    expect(bus.epoch).toBe(epoch)
  })

  it('lets no replay or page have an expired event', async () => {
    const { bus, another } = await open({ maxAgeMs })
    const other = (await another?.()) ?? bus
    await publishMany(bus, 300)
    await other.catchUp?.()
    await expiry()
    for (const node of [other, bus]) {
      expect(await read(node.subscribe({ lastEventId: 1 }), 2)).toEqual([gap(bus, 1, 301), complete(0)])
      expect(await read(node.subscribe({ from: 'earliest' }), 1)).toEqual([complete(0)])
      expect(await readHistory(node)).toMatchObject({ events: [], hasMore: false, truncated: true })
    }
  })

  it('cuts a replay in progress short', async () => {
    const bus = await busWith(3, { maxAgeMs })
    const stream = bus.subscribe({ lastEventId: 0 })
    const [first] = await read(stream, 1)
    await expiry()
    await bus.catchUp?.()
    await bus.end()
    const frames = [first, ...(await rest(stream))]
    expect(frames.slice(1).filter((frame) => typeof frame === 'number')).toEqual([])
    expect(frames.slice(-3)).toMatchObject([{ earliestAvailableId: 4 }, { type: 'replay_complete' }, DONE])
  })

  if (!has('several nodes')) return

  it('applies to events that expired while no bus had the log open', async () => {
    const { bus, another } = await open({ maxAgeMs })
    await publish(bus, 3)
    await bus.close()
    await expiry()
    const late = (await another?.()) as ConformingBus
    expect(late).toMatchObject({ epoch: bus.epoch, lastEventId: 3, earliestAvailableId: 4 })
    expect(await pagedIds(late)).toEqual([])
  })
}
