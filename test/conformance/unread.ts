import { describe, expect, it } from 'vitest'
import type { LogBus, LogBusOptions } from '../../src/backends/log/index.ts'
import { readHistory } from '../../src/index.ts'
import { Follower, last, type Node, publish, replayedIds } from '../support/log/shared-bus.ts'
import { until } from '../support/until.ts'
import type { Site, StartSite } from './site.ts'

const SETUPS: Record<string, (site: Site, options: LogBusOptions) => Promise<Node>> = {
  'with notifications': (site, options) => site.node(options),
  'without notifications': (site, options) => site.nodeWithoutNotifications(options),
  async 'after an outage'(site, options) {
    const node = await site.node(options)
    await site.kill()
    await site.up()
    return node
  },
}

const storedIds = async (bus: LogBus) => (await readHistory(bus)).events.map(({ id }) => id)

export function unread(start: StartSite): void {
  describe.each(Object.entries(SETUPS))('a bus that has been unread, %s,', (_, open) => {
    async function afterFiveEvents(options: LogBusOptions) {
      const site = await start()
      const { bus } = await open(site, options)
      const { bus: writer } = await site.node()
      await publish(writer, 5)
      return { bus, writer }
    }

    it('has the last ID, joins there, counts `from` back from there, and learns of a trim and the end', async () => {
      const { bus, writer } = await afterFiveEvents({ checkIntervalMs: 100 })
      await until(() => bus.lastEventId === 5)
      const stop = new AbortController()
      const follower = new Follower(bus, { signal: stop.signal })
      expect(await replayedIds(bus, { from: { last: 2 } })).toEqual([4, 5])
      const sixth = last(await publish(writer, 1))
      expect((await follower.upTo(sixth)).events).toEqual([sixth])
      stop.abort()

      await publish(writer, 1)
      await writer.trim(4)
      await until(() => bus.lastEventId === 7 && bus.earliestAvailableId === 5)
      expect(await replayedIds(bus, { from: 'earliest' })).toEqual([5, 6, 7])
      await writer.end()
      await until(() => bus.ended)
    })

    it.each([undefined, Infinity])(
      'trims all that is stored, but not its own next event, with a checkIntervalMs of %s',
      async (checkIntervalMs) => {
        const { bus, writer } = await afterFiveEvents({ checkIntervalMs })
        await bus.trim()
        expect(await storedIds(writer)).toEqual([])
        await publish(writer, 2)
        await Promise.all([bus.trim(), bus.publish({ type: 'cleared' })])
        expect(await storedIds(writer)).toEqual([8])
      },
    )
  })
}
