import { describe, expect, it, vi } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import { range } from '../support/bus/frames.ts'
import { Watched } from '../support/garbage.ts'
import { last, publish, publishTogether } from '../support/log/shared-bus.ts'
import { loadState, saveState } from '../support/log/states.ts'
import { until } from '../support/until.ts'
import { pairOn, type StartSite } from './site.ts'

const ids = { initial: [] as number[], reduce: (state: number[], { id }: { id: number }) => [...state, id] }

export function states(start: StartSite): void {
  describe('a projection', () => {
    it('has its state stored when the bus is closed, however short the life of the process is', async () => {
      const site = await start()
      for (let run = 1; run <= 3; run++) {
        const { bus } = await site.node({ ringSize: 5 })
        const projection = createProjection(bus, { ...ids, storeAs: 'ids' })
        await projection.ready
        await publishTogether(bus, 1100)
        expect(projection.value).toEqual(range(1, run * 1100))
        await bus.close()
      }
    })

    it.each(['the bus', 'the projection and then the bus'])(
      'calls `save` when %s is closed',
      async (what) => {
        const { bus } = await (await start()).node()
        const save = vi.fn()
        const projection = createProjection(bus, { ...ids, load: () => null, save })
        await projection.ready
        await publish(bus, 2)
        if (what !== 'the bus') projection.close()
        await bus.close()
        expect(save).toHaveBeenLastCalledWith({ data: [1, 2], lastEventId: 2, epoch: bus.epoch })
      },
    )

    it('does not hold up a trim while it waits to retry', async () => {
      const { bus } = await (await start()).node()
      await publish(bus, 2)
      const load = vi.fn(() => Promise.reject(new Error('no state')))
      await expect(createProjection(bus, { ...ids, storeAs: 'ids', load }).ready).rejects.toThrow('no state')
      // From now on it would never be ready.
      load.mockImplementation(() => new Promise(() => {}))
      await bus.trim()
      expect(bus.earliestAvailableId).toBe(3)
    })

    it('cannot store a state from before a trim, as a process that lags would', async () => {
      const { bus } = await (await start()).node()
      const { epoch } = bus
      await publish(bus, 2)
      await bus.trim()
      await saveState(bus, 'ids', { data: [1], lastEventId: 1, epoch })
      expect(await loadState(bus, 'ids')).toBeNull()
      await saveState(bus, 'ids', { data: [1, 2], lastEventId: 2, epoch })
      expect(await loadState(bus, 'ids')).toMatchObject({ data: [1, 2] })
    })

    it('does not keep a bus from closing while `save` hangs', async () => {
      const { bus } = await (await start()).node({ timeoutMs: 1000 })
      const load = () => ({ data: [0], lastEventId: 0 })
      await createProjection(bus, { ...ids, load, save: () => new Promise(() => {}) }).ready
      await expect(bus.close()).resolves.toBeUndefined()
    })

    it.each([
      { missedCount: 0, stored: 'untouched' },
      { missedCount: 1, stored: [1, 2] },
    ])(
      'stores the state that it has loaded only if it missed events: $missedCount',
      async ({ missedCount, stored }) => {
        const [{ bus }, other] = await pairOn(await start())
        await publish(bus, 1 + missedCount)
        const position = { lastEventId: 1, epoch: bus.epoch }
        await saveState(bus, 'ids', { ...position, data: [1] })
        await createProjection(bus, { ...ids, storeAs: 'ids' }).ready
        await saveState(other.bus, 'ids', { ...position, data: 'untouched' })
        await bus.close()
        expect((await loadState(other.bus, 'ids'))?.data).toEqual(stored)
      },
    )

    it('stores no initial state, since the next version may have another one', async () => {
      const site = await start()
      for (const initial of [[], [7]]) {
        const { bus } = await site.node()
        const projection = createProjection(bus, { ...ids, initial, storeAs: 'ids' })
        await projection.ready
        expect(projection.value).toEqual(initial)
        await bus.close()
      }
    })

    it('asks `load` if the stored state is too old', async () => {
      const { bus } = await (await start()).node({ ringSize: 5 })
      await saveState(bus, 'ids', { data: [], lastEventId: 0, epoch: bus.epoch })
      const head = last(await publishTogether(bus, 1200)).id
      const load = () => ({ data: range(1, head), lastEventId: head })
      const projection = createProjection(bus, { ...ids, storeAs: 'ids', load })
      await projection.ready
      expect(projection.value).toEqual(range(1, head))
    })

    it.each([
      [60_000, [{ type: 'callback_error', error: { code: 'state_may_expire' } }]],
      [0, []],
    ])(
      'with `storeAs` alone is warned at once if it can lose expired events (maxAgeMs %i)',
      async (maxAgeMs, warnings) => {
        const site = await start()
        const { bus, reports } = await site.node({ maxAgeMs })
        createProjection(bus, { ...ids, storeAs: 'loaded', load: () => ({ data: [], lastEventId: 0 }) })
        expect(reports).toEqual([])
        createProjection(bus, { ...ids, storeAs: 'ids' })
        expect(reports).toMatchObject(site.holdsExpiredEvents ? [] : warnings)
      },
    )

    it('goes on from its stored state after a failover that has lost events', async () => {
      const site = await start()
      const { bus } = await site.node({ ringSize: 5 })
      const { epoch } = bus
      const projection = createProjection(bus, { ...ids, storeAs: 'ids' })
      await projection.ready
      await publishTogether(bus, 1200)
      await saveState(bus, 'ids', { data: range(1, 1200), lastEventId: 1200, epoch })
      const restore = site.backup()
      await publish(bus, 4)
      await site.kill()
      restore()
      await site.up()
      await publish(bus, 2)
      await until(() => projection.epoch !== epoch && projection.lastEventId === 1202)
      expect(projection.value).toEqual(range(1, 1202))
    })
  })

  describe('a stored state', () => {
    it('leaves nothing in the bus of how its saving went', async () => {
      const { bus } = await (await start()).node()
      const watched = new Watched()
      const toJSON = () => {
        throw watched.payload()
      }
      await saveState(bus, 'ids', { data: { toJSON }, lastEventId: 0, epoch: bus.epoch }).catch(() => {})
      expect(await watched.alive()).toEqual([])
    })

    it('is never replaced by an older one, nor by one of another epoch', async () => {
      const site = await start()
      const [a, b] = await pairOn(site)
      await publish(a.bus, 3)
      await b.bus.catchUp()
      const { epoch } = a.bus
      const newer = { data: 'newer', lastEventId: 3, epoch }
      await saveState(a.bus, 'odd :\n{name}', newer)
      await saveState(b.bus, 'odd :\n{name}', { data: 'older', lastEventId: 2, epoch })
      await saveState(b.bus, 'odd :\n{name}', { data: 'foreign', lastEventId: 9, epoch: 'e0' })
      expect(await loadState(b.bus, 'odd :\n{name}')).toEqual(newer)
    })
  })
}
