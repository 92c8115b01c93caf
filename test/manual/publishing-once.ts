/** The recipes of docs/guides/publishing-once.md, as printed, for any backend. */

import * as crypto from 'node:crypto'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { SqliteDatabase } from '../../src/backends/sqlite/index.ts'
import { createProjection } from '../../src/extensions/state/index.ts'
import { type BusLike, readHistory } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { importPrinted } from '../support/manual/printed.ts'
import { TestDatabase } from '../support/sqlite/database.ts'
import { until } from '../support/until.ts'

type Commit = (change: () => { type: string; data: unknown } | null) => void

export const { createOutbox } = importPrinted<{
  createOutbox(database: SqliteDatabase, bus: BusLike, name: string): Commit
}>('guides/publishing-once.md', 'outbox.ts', { 'node:crypto': crypto })

export const { publishOnce } = importPrinted<{
  publishOnce(bus: BusLike, deliveryId: string | null | undefined, data: unknown): Promise<void>
}>('guides/publishing-once.md', 'webhook.ts')

const { lot, placeBid } = importPrinted<{
  lot: { initial: object; reduce(state: object): object }
  placeBid(...args: unknown[]): Promise<boolean>
}>('guides/live-state.md', 'bids.ts')

/** Opens a bus on the log with this key, as another process would. */
type Open = (key: string, options?: { ringSize: number }) => BusLike | Promise<BusLike>

export const said = (data: unknown) => () => ({ type: 'said', data })
export const dataOf = async (bus: BusLike) => (await readHistory(bus)).events.map(({ data }) => data)
export const waitingIn = (database: SqliteDatabase) =>
  database.prepare('select id from event_outbox').all().length
export const relayed = (database: SqliteDatabase) => until(() => waitingIn(database) === 0)

export function memoryDatabase(): SqliteDatabase {
  const connection = new TestDatabase(':memory:')
  onTestFinished(() => connection.close())
  return connection.database
}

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

  describe('the outbox', () => {
    test('publishes in order what commits, and nothing that rolls back', async () => {
      const database = memoryDatabase()
      const bus = await (await start())('room')
      const commit = createOutbox(database, bus, 'room')
      database.exec('create table messages (text)')
      const say = (text: string, data: unknown = text) =>
        commit(() => {
          database.prepare('insert into messages values (?)').run(text)
          return { type: 'said', data }
        })
      say('one')
      expect(() => say('two', 2n)).toThrow('BigInt')
      expect(() => commit(() => JSON.parse('not JSON'))).toThrow(SyntaxError)
      expect(() => commit((async () => ({ type: 'said' })) as never)).toThrow('must not be async')
      commit(() => null)
      say('three')
      await relayed(database)
      expect(await dataOf(bus)).toEqual(['one', 'three'])
      expect(database.prepare('select text from messages').all()).toEqual([
        { text: 'one' },
        { text: 'three' },
      ])
    })

    test('does not repeat rows that were published but not deleted, on a bus that has dropped events', async () => {
      const database = memoryDatabase()
      const open = await start()
      const bus = await open('room', { ringSize: 4 })
      await Promise.all(range(1, 20).map((data) => bus.publish({ type: 'earlier', data })))
      const commit = createOutbox(database, bus, 'room')
      for (const data of 'abc') commit(said(data))
      database.exec('create table undeleted as select * from event_outbox')
      await relayed(database)

      database.exec('insert into event_outbox select * from undeleted')
      expect(waitingIn(database)).toBe(3)
      const next = await open('room', { ringSize: 4 })
      createOutbox(database, next, 'room')
      await relayed(database)
      expect(await dataOf(next)).toEqual([20, 'a', 'b', 'c'])
    })

    test('publishes each row once and in order, although two relays race', async () => {
      const database = memoryDatabase()
      const open = await start()
      const [a, b] = [await open('room'), await open('room')]
      const commits = [a, b].map((bus) => createOutbox(database, bus, 'room'))
      for (const n of range(1, 10)) commits[n % 2]?.(said(n))
      await relayed(database)
      expect([await dataOf(a), await dataOf(b)]).toEqual([range(1, 10), range(1, 10)])
    })

    test("leaves a user's rows for that user's bus", async () => {
      const database = memoryDatabase()
      const open = await start()
      const closed = await open('alice')
      const commit = createOutbox(database, closed, 'alice')
      await closed.close()
      commit(said('for alice'))

      const bob = await open('bob')
      createOutbox(database, bob, 'bob')(said('for bob'))
      await until(() => waitingIn(database) < 2)
      const alice = await open('alice')
      createOutbox(database, alice, 'alice')
      await relayed(database)
      expect([await dataOf(alice), await dataOf(bob)]).toEqual([['for alice'], ['for bob']])
    })
  })
}
