import pg from 'pg'
import { expect, it } from 'vitest'
import { createPostgresBus } from '../../../src/backends/postgres/index.ts'
import { Follower } from '../../support/log/shared-bus.ts'
import { describeWithDatabases, heard, KEY, node, recordingPool } from '../../support/postgres/bus.ts'
import { WRAPPERS } from '../../support/wrappers.ts'

describeWithDatabases('a pool behind a Proxy', (databases) => {
  it.each(WRAPPERS)('that %s serves buses, which share their connections', async (_, wrap) => {
    const { pool, traffic } = recordingPool(await databases.create())
    const options = { pool: wrap(pool) }
    const follower = new Follower((await node('', options)).bus)
    for (const data of [1, 2, 3, 4]) await (await node('', options)).bus.publish({ type: 'said', data })
    expect(await heard(follower, 4)).toEqual([1, 2, 3, 4])
    expect(traffic.connections).toBeLessThanOrEqual(5)
  })

  it('whose settings differ at every read lets timers run between its attempts', async () => {
    let attempts = 0
    class Client extends pg.Client {
      override connect(): never {
        // Ends a loop that never yields, so that the test fails instead of hanging.
        if (++attempts < 1000) throw new Error('unreachable')
        return undefined as never
      }
    }
    const pool = new pg.Pool({ Client: Client as never })
    Object.defineProperty(pool.options, 'password', { get: () => () => 'secret' })
    await expect(createPostgresBus({ pool, key: KEY, timeoutMs: 20 })).rejects.toMatchObject({
      code: 'backend_unavailable',
    })
    expect(attempts).toBeLessThan(10)
  })
})
