import { describe, expect, it } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import { readHistory } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { Follower, last, publish, publishTogether, replayedIds } from '../support/log/shared-bus.ts'
import { loadState, saveState } from '../support/log/states.ts'
import { until } from '../support/until.ts'
import type { StartSite } from './site.ts'
import { pagedIds } from './world.ts'

const READ_ONLY = { readOnly: true }

export function readOnly(start: StartSite): void {
  describe('a read-only bus', () => {
    it('replays, pages and follows the log, its trims and its end', async () => {
      const site = await start()
      const { bus: writer } = await site.node()
      const events = await publish(writer, 3)
      const { bus } = await site.node(READ_ONLY)
      expect(bus).toMatchObject({ readOnly: true, epoch: writer.epoch, lastEventId: 3 })
      const follower = new Follower(bus, { lastEventId: 0 })
      events.push(...(await publish(writer, 2)))
      expect((await follower.upTo(last(events))).events).toEqual(events)
      await writer.trim(2)
      expect((await readHistory(bus)).events).toEqual(events.slice(2))
      await writer.end()
      await follower.over
      expect(bus.ended).toBe(true)
    })

    it('fails every write, and changes nothing', async () => {
      const site = await start()
      const { bus: writer } = await site.node()
      await publish(writer, 2)
      const { bus, reports } = await site.node(READ_ONLY)
      const error = { code: 'read_only' }
      expect(bus.publishEphemeral({ type: 'a' })).toBeUndefined()
      await expect(bus.publish({ type: 'a' })).rejects.toMatchObject(error)
      expect(reports).toMatchObject([{ type: 'event_rejected', reason: 'not_stored', error }])
      expect(bus.stats().rejected).toBe(2)
      for (const write of [() => bus.trim(), () => bus.end()])
        await expect(write()).rejects.toMatchObject(error)
      await bus.close()
      expect(await pagedIds(writer)).toEqual([1, 2])
      expect(writer.ended).toBe(false)
    })

    it('applies its limits only to what it serves, and has none by default', async () => {
      const site = await start()
      const { bus: writer } = await site.node({ ringSize: 9000, maxAgeMs: 3_600_000 })
      await publishTogether(writer, 8100)
      const { bus: small } = await site.node({ ...READ_ONLY, ringSize: 2 })
      expect(await replayedIds(small, { from: 'earliest' })).toEqual([8099, 8100])
      const { bus: hasty } = await site.node({ ...READ_ONLY, maxAgeMs: 1 })
      await until(() => hasty.earliestAvailableId === 8101)
      expect(await pagedIds(hasty)).toEqual([])
      await Promise.all([small.close(), hasty.close()])
      await publish(writer, 1)
      for (const { bus } of [await site.node(READ_ONLY), { bus: writer }]) {
        expect(await readHistory(bus, { after: 0, limit: 1 })).toMatchObject({ events: [{ id: 1 }] })
      }
    })

    it('loads the state of a projection, and saves none', async () => {
      const site = await start()
      const { bus: writer } = await site.node()
      await publish(writer, 3)
      const stored = { data: 200, lastEventId: 2, epoch: writer.epoch }
      await saveState(writer, 'count', stored)
      const { bus, reports } = await site.node(READ_ONLY)
      const projection = createProjection(bus, { initial: 0, reduce: (count) => count + 1, storeAs: 'count' })
      await projection.ready
      expect(projection.value).toBe(201)
      await bus.close()
      expect(await loadState(writer, 'count')).toEqual(stored)
      expect(reports).toEqual([])
    })

    it('reads a missing log as empty without creating it, and follows it once it exists', async () => {
      const site = await start()
      const [{ bus }, { bus: second }] = [await site.node(READ_ONLY), await site.node(READ_ONLY)]
      const { epoch } = bus
      expect(await readHistory(bus)).toEqual({
        events: [],
        hasMore: false,
        truncated: false,
        epoch,
        lastEventId: 0,
      })
      // A log that either had created would give both its epoch.
      expect(second.epoch).not.toBe(epoch)
      const follower = new Follower(bus)
      const { bus: writer } = await site.node()
      const events = await publish(writer, 3)
      expect((await follower.upTo(last(events))).events).toEqual(events)
      expect(follower.reasons).toEqual(['epoch_reset'])
      expect(bus.epoch).toBe(writer.epoch)
    })

    it('announces a deleted log, and does not create it again', async () => {
      const site = await start()
      const erase = site.backup()
      const { bus: writer } = await site.node()
      await publish(writer, 3)
      await writer.close()
      const { bus } = await site.node(READ_ONLY)
      const follower = new Follower(bus)
      await site.kill()
      erase()
      await site.up()
      await until(() => follower.reasons.length > 0)
      expect(await readHistory(bus)).toMatchObject({ events: [], lastEventId: 0 })
      expect((await site.node(READ_ONLY)).bus.epoch).not.toBe(bus.epoch)
      expect(follower.reasons).toEqual(['epoch_reset'])
    })

    it('announces a restored backup, under an epoch of its own, and leaves the stored one alone', async () => {
      const site = await start()
      const { bus: writer } = await site.node()
      const { epoch } = writer
      await publish(writer, 3)
      const restore = site.backup()
      await publish(writer, 2)
      await writer.close()
      const { bus } = await site.node(READ_ONLY)
      const resyncs = bus.subscribe()
      await site.kill()
      restore()
      await site.up()
      expect((await resyncs.next()).value).toMatchObject({
        data: { reason: 'epoch_reset', lastDeliveredId: 5 },
      })
      expect(await pagedIds(bus)).toEqual(range(1, 3))
      expect((await site.node(READ_ONLY)).bus.epoch).toBe(epoch)

      // This writer has never seen the lost events, so it reuses their IDs under the stored epoch.
      await publish((await site.node()).bus, 2)
      expect(await pagedIds(bus)).toEqual(range(1, 5))
      expect((await bus.subscribe({ lastEventId: 4, epoch }).next()).value).toMatchObject({
        data: { reason: 'epoch_reset' },
      })
    })
  })
}
