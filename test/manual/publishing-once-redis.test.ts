import { node } from '../support/redis/bus.ts'
import { describeOnRedis, sharedRedis } from '../support/redis/server.ts'
import { publishingOnceRecipes } from './publishing-once.ts'

describeOnRedis('publishing once on Redis', () => {
  const server = sharedRedis()
  publishingOnceRecipes(() => async (key) => (await node(server().url, { key })).bus)
})
