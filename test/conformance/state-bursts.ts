import { describe, expect, it, vi } from 'vitest'
import type { LogBus } from '../../src/backends/log/index.ts'
import { createProjection, type ProjectionOptions } from '../../src/extensions/state/index.ts'
import { range } from '../support/bus/frames.ts'
import { publish, publishTogether, replayedIds } from '../support/log/shared-bus.ts'
import { loadState, saveState } from '../support/log/states.ts'
import { until, untilAsync } from '../support/until.ts'
import { fakeClock, type Start } from './bursts.ts'

/** With 1,000 spare entries, the log then keeps 1,010 events. */
const SMALL = { ringSize: 10 }

function idsOn(bus: LogBus, load?: ProjectionOptions<number[]>['load']) {
  return createProjection(bus, {
    initial: [] as number[],
    reduce: (ids, { id }) => [...ids, id],
    storeAs: 'ids',
    load,
  })
}

async function readyIdsOn(...args: Parameters<typeof idsOn>): Promise<number[]> {
  const projection = idsOn(...args)
  await projection.ready
  return projection.value
}

/**
 * How every shared backend keeps a stored state within reach of its log. For files that may fake the clock.
 * `deletionStep` is how many events a small log deletes at a time.
 */
export function describeStateBursts(name: string, start: Start, { deletionStep = 1 } = {}): void {
  describe(`a stored state on ${name}`, () => {
    it('gets the events that left the log while it was loading', async () => {
      const { bus } = await (await start())(SMALL)
      const load = async () => void (await publishTogether(bus, 2500))
      expect(await readyIdsOn(bus, load as never)).toEqual(range(1, 2500))
    })

    it('continues from the spare entries, then from those events, while subscribers get only the ring', async () => {
      const { bus } = await (await start())(SMALL)
      await publishTogether(bus, 900)
      await saveState(bus, 'ids', { data: [1, 2], lastEventId: 2, epoch: bus.epoch })
      const load = vi.fn(() => null)
      const [ids] = await Promise.all([readyIdsOn(bus, load), publishTogether(bus, 100)])
      expect(ids).toEqual(range(1, ids.length))
      expect([ids.length >= 900, load.mock.calls]).toEqual([true, []])
      expect(await replayedIds(bus, { lastEventId: 0 })).toEqual(range(991, 1000))
    })

    it.each(['trimmed', 'expired', 'evicted'])('is too old once its next event is %s', async (fate) => {
      const open = await start()
      const options = { ...SMALL, maxAgeMs: fate === 'expired' ? 100 : 0 }
      const { bus } = await open(options)
      await publishTogether(bus, fate === 'evicted' ? 1010 + deletionStep : 20)
      if (fate === 'trimmed') await bus.trim(1)
      if (fate === 'expired') await until(() => bus.earliestAvailableId === 21)
      await expect(readyIdsOn((await open(options)).bus)).rejects.toMatchObject({
        code: 'snapshot_too_old',
        message: expect.not.stringContaining('storeAs'),
      })
    })

    it.each(['is ready', 'is still loading'])(
      'has the publishes that were pending at `close`, if the projection %s',
      async (phase) => {
        const open = await start()
        const { bus } = await open(SMALL)
        const projection = idsOn(bus)
        if (phase === 'is ready') await projection.ready
        await Promise.all([publishTogether(bus, 2500), bus.close()])
        expect(projection.value).toEqual(range(1, 2500))
        expect(await loadState((await open(SMALL)).bus, 'ids')).toMatchObject({ data: range(1, 2500) })
      },
    )

    it('passes the publishes that were pending at `close` to `save`, too', async () => {
      const { bus } = await (await start())(SMALL)
      let saved = 0
      await createProjection(bus, {
        initial: 0,
        reduce: (count) => count + 1,
        load: () => null,
        save: ({ data }) => {
          saved = data
        },
      }).ready
      await Promise.all([publishTogether(bus, 1500), bus.close()])
      expect(saved).toBe(1500)
    })

    it('does not make `close` wait for `load`', async () => {
      const { bus } = await (await start())({ ...SMALL, timeoutMs: 0 })
      const { ready } = idsOn(bus, () => new Promise(() => {}))
      await Promise.all([publishTogether(bus, 600), bus.close()])
      await expect(ready).rejects.toMatchObject({ code: 'closed' })
    })

    it.each([
      ['count', SMALL, 505],
      ['bytes', { maxRingBytes: 740 }, 10],
    ])('is saved without its timer once half of the log is unsaved, by %s', async (_, limits, count) => {
      const { bus } = await (await start())(limits)
      fakeClock()
      await idsOn(bus).ready
      await publishTogether(bus, count - 1)
      expect(await loadState(bus, 'ids')).toBeNull()
      await publish(bus, 1)
      await untilAsync(async () => (await loadState(bus, 'ids'))?.lastEventId === count, 'the save')
    })

    it('is saved without its timer after a replay of half of the log', async () => {
      const { bus } = await (await start())(SMALL)
      await publishTogether(bus, 505)
      fakeClock()
      await idsOn(bus).ready
      await untilAsync(async () => (await loadState(bus, 'ids'))?.lastEventId === 505, 'the save')
    })
  })
}
