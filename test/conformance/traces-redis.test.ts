import { Redis } from 'ioredis'
import { it } from 'vitest'
import { node } from '../support/redis/bus.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { expectFinishedTrace } from './traces.ts'

describeOnRedis('the trace of a finished request on Redis', () => {
  it('gains no checks, renewals or pings', async () => {
    const client = new Redis((await RedisServer.start()).url, { lazyConnect: true })
    await expectFinishedTrace([Redis.prototype, 'call'], (options) => node('', { ...options, client }), [
      /"sync"/,
      /PEXPIRE/,
      /"ping"/,
    ])
  })
})
