import { describeWithDatabases, node } from '../support/postgres/bus.ts'
import { describeBursts, type Start } from './bursts.ts'
import { describeStateBursts } from './state-bursts.ts'

describeWithDatabases('PostgreSQL', (databases) => {
  const start: Start = async () => {
    const url = await databases.create()
    return (options) => node(url, options)
  }
  describeBursts('pg', start)
  describeStateBursts('pg', start)
})
