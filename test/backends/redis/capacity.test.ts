import { expect, it } from 'vitest'
import { range } from '../../support/bus/frames.ts'
import { KEY, node } from '../../support/redis/bus.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

describeOnRedis('Redis', () => {
  it.each(['maxmemory', 'min-replicas-to-write'])(
    'is unavailable while %s stops writes, and recovers without traffic',
    async (setting) => {
      const server = await RedisServer.start()
      let probes = 0
      const client = meddled(server.url, (args, send) => {
        if (args[0] === 'XADD') probes++
        return send(args)
      })
      const one = await node(server.url, { client, timeoutMs: 300 })
      await server.call('CONFIG', 'SET', setting, '1')
      await expect(one.bus.publish({ type: 'lost' })).rejects.toMatchObject({ code: 'backend_unavailable' })
      await until(() => probes > 1)
      expect(one.bus.stats().backendAvailable).toBe(false)
      await server.call('CONFIG', 'SET', setting, '0')
      await until(() => one.bus.stats().backendAvailable === true)
      expect([one.changes, await server.call('XLEN', KEY)]).toEqual([
        ['backend_unavailable', 'backend_available'],
        0,
      ])
    },
  )

  it('gets at most four page reads at a time, however many rooms replay', async () => {
    const server = await RedisServer.start()
    let reading = 0
    let most = 0
    const client = meddled(server.url, async (args, send) => {
      if (operationOf(args) !== 'read') return send(args)
      most = Math.max(most, ++reading)
      return send(args).finally(() => reading--)
    })
    const openRooms = () =>
      Promise.all(range(1, 20).map((n) => node(server.url, { client, key: `room:${n}` })))
    for (const { bus } of await openRooms()) await bus.publish({ type: 'said' })
    const first = await Promise.all(
      (await openRooms()).map(({ bus }) => bus.subscribe({ lastEventId: 0 }).next()),
    )
    expect(first).toMatchObject(Array(20).fill({ value: { id: 1 } }))
    expect([1, 2, 3, 4]).toContain(most)
  })
})
