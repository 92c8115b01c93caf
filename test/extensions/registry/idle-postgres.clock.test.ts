import pg from 'pg'
import { createPostgresBus } from '../../../src/backends/postgres/index.ts'
import { describeWithDatabases } from '../../support/postgres/bus.ts'
import { testHeldBuses } from './held-buses.ts'

describeWithDatabases('a held PostgreSQL bus', (databases) => {
  testHeldBuses(async () => {
    const pool = new pg.Pool({ connectionString: await databases.create() })
    return (key) => createPostgresBus({ pool, key })
  })
})
