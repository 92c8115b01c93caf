import { createRedisBus } from '../../../src/backends/redis/index.ts'
import { separateClient } from '../../support/redis/bus.ts'
import { describeOnRedis, sharedRedis } from '../../support/redis/server.ts'
import { testHeldBuses } from './held-buses.ts'

const shared = sharedRedis()

describeOnRedis('a held Redis bus', () => {
  testHeldBuses(() => {
    const client = separateClient(shared().url)
    return (key) => createRedisBus({ client, key })
  })
})
