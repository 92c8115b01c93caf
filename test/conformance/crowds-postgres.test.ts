import { it } from 'vitest'
import { createPostgresBus, POSTGRES_SCHEMA_SQL } from '../../src/backends/postgres/index.ts'
import { describeWithDatabases, node, recordingPool, sql } from '../support/postgres/bus.ts'
import { allowWrites, refuseWrites, setReadOnly } from '../support/postgres/faults.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { expectCheapOutage, resumeWithTheOpeningSync } from './crowds.ts'

type Step = (server: PostgresServer) => Promise<unknown>
const FAULTS = {
  'read-only': [(server) => setReadOnly(server, 'on'), (server) => setReadOnly(server, 'off')],
  down: [(server) => server.kill(), (server) => server.up()],
  full: [({ url }) => refuseWrites(url, 'disk_full'), ({ url }) => allowWrites(url)],
} satisfies Record<string, [fail: Step, repair: Step]>

describeOnPostgres('1,000 idle buses share their recovery work', () => {
  it.each([
    ['read-only', 0],
    ['read-only', 9000],
    ['down', 9000],
    ['full', 9000],
  ] as const)('while PostgreSQL is %s, with a ttlMs of %i', { timeout: 180_000 }, async (fault, ttlMs) => {
    const server = await PostgresServer.start()
    await sql(server.url, POSTGRES_SCHEMA_SQL)
    const { pool, traffic } = recordingPool(server.url)
    const [fail, repair] = FAULTS[fault]
    await expectCheapOutage({
      open: (options) => createPostgresBus({ pool, ttlMs, ...options }),
      work: () => traffic.statements.length + traffic.connections,
      fail: () => fail(server),
      repair: () => repair(server),
    })
  })
})

describeWithDatabases('a bus that was just opened', (databases) =>
  resumeWithTheOpeningSync(async () => {
    const url = await databases.create()
    const { pool, traffic } = recordingPool(url)
    return {
      open: async () => (await node(url, { pool, checkIntervalMs: 3_600_000 })).bus,
      syncs: () => traffic.statements.filter((text) => text.includes('.sync(')).length,
    }
  }),
)
