import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { createPostgresBus } from '../../src/postgres/index.ts'
import { describeWithDatabases, poolOf, sql } from '../support/postgres-bus.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres-server.ts'
import { testSharing } from './rolling-deploy.ts'
import { closedAfterTest, type Open, replayOf, testBackend, VERSIONS } from './stored-data.ts'

describe.each(VERSIONS)('data of $version', ({ dump, stored }) => {
  describeOnPostgres('in PostgreSQL', () => {
    async function load(): Promise<Open> {
      const server = await PostgresServer.start()
      await server.run('pg_restore', ['--no-owner', join(import.meta.dirname, 'fixtures', dump, 'bus.dump')])
      // As if the tables had always been here. A restore would start new epochs.
      await sql(server.url, 'update resumable_bus.settings set origin = default')
      const pool = poolOf(server.url)
      return async (key, options) => closedAfterTest(await createPostgresBus({ pool, key, ...options }))
    }

    testBackend(stored, 'postgres', load)

    test('events from SQL are there, also one that had no ID yet', async () => {
      const bus = await (await load())('sql')
      expect(await replayOf(bus, bus.epoch)).toMatchObject([
        { id: 1, data: 1 },
        { id: 2, data: 2 },
      ])
    })
  })
})

describeWithDatabases('processes of both versions on PostgreSQL', (databases) => {
  testSharing(async () => {
    const url = await databases.create()
    return (version, key) => version.postgres.createPostgresBus({ pool: poolOf(url), key })
  })
})
