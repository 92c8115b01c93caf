/** The recipes of docs/guides/publishing-once.md, as printed, for any backend. */

import { describe, expect, test } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import { type BusLike, readHistory } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { importPrinted } from '../support/manual/printed.ts'

export const { publishOnce } = importPrinted<{
  publishOnce(bus: BusLike, deliveryId: string | null | undefined, data: unknown): Promise<void>
}>('guides/publishing-once.md', 'receive.ts')

const { lot, placeBid } = importPrinted<{
  lot: { initial: object; reduce(state: object): object }
  placeBid(...args: unknown[]): Promise<boolean>
}>('guides/live-state.md', 'bids.ts')

/** Opens a bus on the log with this key, as another process would. */
type Open = (key: string) => BusLike | Promise<BusLike>

export const dataOf = async (bus: BusLike) => (await readHistory(bus)).events.map(({ data }) => data)

export function publishingOnceRecipes(
  start: () => Open | Promise<Open>,
  projectionOptions: object = { storeAs: 'lot' },
): void {
  describe('the bids of docs/guides/live-state.md', () => {
    async function openLot(open: Open, key: string) {
      const bus = await open(key)
      const projection = createProjection(bus, { ...lot, ...projectionOptions })
      return {
        bus,
        projection,
        bid: (id: string, amount: number) => placeBid(bus, projection, 'ann', id, amount),
      }
    }

    test('are published once, although their copies race', async () => {
      const open = await start()
      const [a, b] = [await openLot(open, 'retried'), await openLot(open, 'retried')]
      for (let n = 1; n <= 20; n++) {
        expect(await Promise.all([a, a, b].map(({ bid }) => bid(`${n}`, n)))).toEqual([true, true, true])
      }
      expect(await dataOf(a.bus)).toHaveLength(20)
    })

    test('have one winner for each amount, and each caller learns its outcome', async () => {
      const open = await start()
      const [a, b] = [await openLot(open, 'contested'), await openLot(open, 'contested')]
      for (let n = 1; n <= 20; n++) {
        expect((await Promise.all([a.bid(`a${n}`, n), b.bid(`b${n}`, n)])).sort()).toEqual([false, true])
      }
      expect(a.projection.value).toEqual(b.projection.value)
    })
  })

  describe('the webhook', () => {
    test('publishes each delivery once, although its copies race', async () => {
      const open = await start()
      const [a, b] = [await open('hooks'), await open('hooks')]
      const ids = range(1, 9).map((n) => `delivery ${n}`)
      await Promise.all(ids.flatMap((id) => [a, b, a].map((bus) => publishOnce(bus, id, id))))
      expect((await dataOf(b)).sort()).toEqual(ids)
    })

    test('publishes the retry of a delivery that failed', async () => {
      const open = await start()
      const closed = await open('hooks')
      await closed.close()
      await expect(publishOnce(closed, 'a', 'dropped')).rejects.toThrow('not stored')
      const bus = await open('hooks')
      for (const data of ['retry', 'duplicate']) await publishOnce(bus, 'a', data)
      expect(await dataOf(bus)).toEqual(['retry'])
    })

    test('acknowledges no delivery without a usable ID, and none that an ended bus drops', async () => {
      const bus = await (await start())('hooks')
      for (const id of ['', null, undefined])
        await expect(publishOnce(bus, id, 1)).rejects.toThrow('ID is missing')
      await expect(publishOnce(bus, 'x'.repeat(256), 1)).rejects.toThrow('not stored')
      await bus.end()
      await expect(publishOnce(bus, 'a', 1)).rejects.toThrow('not stored')
      expect(bus.lastEventId).toBe(0)
    })
  })
}
