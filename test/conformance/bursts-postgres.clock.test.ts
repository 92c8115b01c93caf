import { describeWithDatabases, node, poolOf } from '../support/postgres/bus.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeBursts, type Start } from './bursts.ts'
import { describeRoomBursts } from './room-bursts.ts'
import { describeStateBursts } from './state-bursts.ts'

describeWithDatabases('PostgreSQL', (databases) => {
  const start: Start = async () => {
    const url = await databases.create()
    return (options) => node(url, options)
  }
  describeBursts('pg', start)
  describeStateBursts('pg', start, { deletionStep: 16 })
})

describeOnPostgres('PostgreSQL behind a slow link', () => {
  describeRoomBursts('pg', {
    start: async () => (await PostgresServer.start()).port,
    connect(port) {
      const pool = poolOf(`postgres://postgres@127.0.0.1:${port}/postgres`)
      return (options) => node('', { pool, ...options })
    },
  })
})
