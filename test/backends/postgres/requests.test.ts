/** The driver's own SQL calls, in orders and sizes that a bus produces only by chance. */

import { beforeAll, describe, expect, it } from 'vitest'
import { range } from '../../support/bus/frames.ts'
import { publish } from '../../support/log/shared-bus.ts'
import {
  clientOf,
  describeWithDatabases,
  lastIdOf,
  node,
  poolOf,
  sql,
  uniqueName,
} from '../../support/postgres/bus.ts'
import { untilAsync } from '../../support/until.ts'

const APPEND = 'select resumable_bus.append($1, $2, $3, 0, 2, $4) as result'
const EVENTS = '{"v":1,"type":"said","data":1}\n{"v":1,"type":"said","data":2}'

describeWithDatabases('requests', (databases) => {
  let url: string
  beforeAll(async () => {
    url = await databases.create()
  })

  describe('a copy of a batch', () => {
    async function scene(maxRingBytes?: number) {
      const [key, pool] = [uniqueName(), poolOf(url)]
      const { bus } = await node(url, { key, maxRingBytes })
      const append = async (batchKey: string, client: Pick<typeof pool, 'query'> = pool) =>
        (await client.query(APPEND, [key, bus.epoch, batchKey, EVENTS])).rows[0].result
      return { bus, append, lastId: () => lastIdOf(pool, key) }
    }

    it.each(['commit', 'rollback'])(
      'that waits for the %s of the first leaves it stored once',
      async (outcome) => {
        const { append, lastId } = await scene()
        const first = await clientOf(url)
        await first.query('begin')
        await append('a.1', first)
        // Like a bus, it tries again if it gives up waiting for the lock.
        const repeat = (): Promise<unknown> =>
          append('a.1').catch((error) => (error.code === '55P03' ? repeat() : Promise.reject(error)))
        const copy = repeat()
        await untilAsync(
          async () => (await sql(url, 'select from pg_locks where not granted')).length > 0,
          'the copy to wait',
        )
        await first.query(outcome)
        expect([await copy, await lastId()]).toEqual([2, 2])
      },
    )

    it.each([
      ['retained', undefined],
      ['trimmed', 1],
    ])(
      'is not stored again if its events are %s, also after later batches and the end',
      async (_, maxRingBytes) => {
        const { bus, append, lastId } = await scene(maxRingBytes)
        await append('a.1')
        await publish(bus, 2)
        expect([await append('a.1'), await append('b.1'), await append('a.2')]).toEqual([2, 6, 8])
        await append('a.1')
        await bus.end()
        expect([await append('b.1'), await lastId()]).toEqual([6, 8])
      },
    )

    it('is forgotten by the cleanup once no copy can arrive', async () => {
      await (await scene()).append('a.1')
      await sql(url, 'update resumable_bus.receipts set expires_at = now()')
      await sql(url, 'select resumable_bus.cleanup()')
      expect(await sql(url, 'select from resumable_bus.receipts')).toEqual([])
    })
  })

  it('a page of a replay has at most 1 MiB, or one event', async () => {
    const key = uniqueName()
    const { bus } = await node(url, { key })
    for (const size of [10, 2_000_000, 10, 900_000, 900_000, 10])
      await bus.publish({ type: 'said', data: 'x'.repeat(size) })
    const pages = range(0, 5).map(async (afterId) =>
      (await sql(url, 'select id::integer from resumable_bus.read($1, $2, 6)', [key, afterId])).map(
        ({ id }) => id,
      ),
    )
    expect(await Promise.all(pages)).toEqual([[1], [2], [3, 4], [4], [5, 6], [6]])
  })
})
