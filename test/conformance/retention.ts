import { describe, expect, it } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import { readHistory } from '../../src/index.ts'
import { complete, range } from '../support/bus/frames.ts'
import { publish } from '../support/log/shared-bus.ts'
import { loadState, saveState } from '../support/log/states.ts'
import { until } from '../support/until.ts'
import { pairOn, type StartSite } from './site.ts'
import { gap, pagedIds, read } from './world.ts'

const UNAVAILABLE = { code: 'backend_unavailable' }
const count = { initial: 0, reduce: (count: number) => count + 1, storeAs: 'count' }

export function retention(start: StartSite): void {
  describe('trim', () => {
    it('waits for a projection of another node to store its state', async () => {
      const site = await start()
      const [a, b] = await pairOn(site)
      await publish(a.bus, 1)
      await saveState(a.bus, 'count', { data: 1, lastEventId: 1, epoch: a.bus.epoch })
      const projection = createProjection(b.bus, count)
      await projection.ready
      await publish(a.bus, 2)
      // The wait is limited, and a slow machine may need more than one.
      for (let tries = 5; a.bus.earliestAvailableId < 4; tries--) {
        await a.bus.trim().catch((error) => {
          if (error.code !== 'projection_behind' || tries === 0) throw error
        })
      }
      const later = createProjection((await site.node()).bus, count)
      await later.ready
      expect([projection.value, later.value]).toEqual([3, 3])
    })

    it('deletes the stored states that it leaves unusable, and no others', async () => {
      const { bus } = await (await start()).node()
      await publish(bus, 5)
      const stateAt = (lastEventId: number) => ({ data: 'secret', lastEventId, epoch: bus.epoch })
      for (const id of [2, 3, 4]) await saveState(bus, `at :\n${id}`, stateAt(id))
      await bus.trim(3, { force: true })
      const states = await Promise.all([2, 3, 4].map((id) => loadState(bus, `at :\n${id}`)))
      expect(states).toEqual([null, stateAt(3), stateAt(4)])
    })

    it('fails during an outage, like readHistory, and lasts through the next one', async () => {
      const site = await start()
      const { bus } = await site.node()
      const hasty = await site.node({ timeoutMs: 1000 })
      await publish(bus, 5)
      await site.kill()
      await Promise.all([
        expect(hasty.bus.trim(5)).rejects.toMatchObject(UNAVAILABLE),
        expect(readHistory(hasty.bus)).rejects.toMatchObject(UNAVAILABLE),
      ])
      const trimming = bus.trim(3)
      await site.up()
      await trimming
      await site.kill()
      await site.up()
      const { bus: late } = await site.node()
      expect(await pagedIds(late)).toEqual([4, 5])
      expect(late.epoch).toBe(bus.epoch)
    })
  })

  describe('maxAgeMs', () => {
    it('deletes from storage, also the events of a bus without the option', async () => {
      const site = await start()
      const { bus: plain } = await site.node()
      await publish(plain, 2)
      const openedAt = Date.now()
      const { bus } = await site.node({ maxAgeMs: 300 })
      await until(() => bus.earliestAvailableId === 3)
      expect(Date.now() - openedAt).toBeGreaterThanOrEqual(299)
      bus.subscribe()
      await publish(plain, 2)
      await until(() => bus.earliestAvailableId === 5)
      expect(await pagedIds((await site.node()).bus)).toEqual([])
    })

    it('serves nothing that expired during an outage', async () => {
      const site = await start()
      const { bus } = await site.node({ maxAgeMs: 300 })
      await publish(bus, 3)
      const expiresAt = Date.now() + 302
      await site.kill()
      await until(() => Date.now() > expiresAt)
      const stream = bus.subscribe({ lastEventId: 0 })
      await site.up()
      await until(() => bus.stats().backendAvailable === true)
      expect(await read(stream, 2)).toEqual([gap(bus, 0, 4), complete(0)])
      expect(await pagedIds((await site.node()).bus)).toEqual([])
    })
  })

  describe('stats', () => {
    it('say whether the backend is available, and count what was received after an outage', async () => {
      const site = await start()
      const nodes = await pairOn(site)
      const [{ bus: a }, { bus: b }] = nodes
      for (const { bus } of nodes) bus.subscribe()
      const isAvailable = (expected: boolean) =>
        nodes.every(({ bus }) => bus.stats().backendAvailable === expected)
      expect(isAvailable(true)).toBe(true)
      await site.kill()
      await until(() => isAvailable(false))
      const waiting = range(1, 3).map(() => a.publish({ type: 'tick' }))
      await site.up()
      await Promise.all(waiting)
      await until(() => isAvailable(true))
      await b.catchUp()
      expect([a.stats(), b.stats()]).toMatchObject([
        { published: 3, received: 0 },
        { published: 0, received: 3 },
      ])
    })
  })
}
