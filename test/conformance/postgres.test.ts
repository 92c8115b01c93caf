import pg from 'pg'
import { afterAll, beforeAll } from 'vitest'
import {
  createPostgresBus,
  POSTGRES_SCHEMA_SQL,
  type PostgresBus,
} from '../../src/backends/postgres/index.ts'
import { describeWithDatabases, node, sql, uniqueName } from '../support/postgres/bus.ts'
import { describeOnPgBouncer, PostgresServer, startPgBouncer } from '../support/postgres/server.ts'
import { describeSharedLog } from './shared-log-suite.ts'
import { describeBus } from './suite.ts'

describeWithDatabases('PostgreSQL', (databases) => {
  let pool: pg.Pool
  // Keeps the connections open between the tests.
  let idle: PostgresBus

  beforeAll(async () => {
    pool = new pg.Pool({ connectionString: await databases.create() })
    idle = await createPostgresBus({ pool, key: 'idle' })
  })

  afterAll(() => idle.close())

  describeBus('the bus on PostgreSQL', {
    supports: ['ring figures', 'several nodes', 'storage'],
    open: async (options) => {
      const shared = { pool, key: uniqueName(), ...options }
      const buses: PostgresBus[] = []
      const another = async () => {
        const bus = await createPostgresBus(shared)
        buses.push(bus)
        return bus
      }
      const close = async () => void (await Promise.all(buses.map((bus) => bus.close({ drain: false }))))
      return {
        bus: await another(),
        key: shared.key,
        another,
        close,
        overwriteState: (name, json, lastEventId) =>
          sql(
            pool.options.connectionString as string,
            'update resumable_bus.states set body = $3, last_event_id = $4 where key = $1 and name = $2',
            [shared.key, name, json, lastEventId],
          ),
      }
    },
  })
})

describeOnPgBouncer('outages and failovers of PostgreSQL', () => {
  describeSharedLog('a server of its own', async () => {
    const server = await PostgresServer.start()
    await sql(server.url, POSTGRES_SCHEMA_SQL)
    return {
      node: (options) => node(server.url, options),
      nodeWithoutNotifications: async (options) =>
        node(await startPgBouncer(server.url, 'transaction'), options),
      kill: () => server.kill(),
      up: () => server.up(),
      backup: () => server.backup(),
    }
  })
})
