import { node } from '../support/redis/bus.ts'
import { describeOnRedis, sharedRedis } from '../support/redis/server.ts'
import { historyRecipes } from './history.ts'

describeOnRedis('the history recipes on Redis', () => {
  const server = sharedRedis()
  let logs = 0
  historyRecipes(() => {
    const key = `history:${++logs}`
    return {
      open: async (options) => (await node(server().url, { key, ...options })).bus,
      dump: async () =>
        JSON.stringify([
          await server().call('XRANGE', key, '-', '+'),
          await server().call('HVALS', `${key}:states`),
        ]),
    }
  })
})
