import { EventEmitter } from 'node:events'
import { expect, test } from 'vitest'
import { bridgePort, type PortMessage } from '../../../src/extensions/router/index.ts'
import { KEY, node } from '../../support/redis/bus.ts'
import { meddled } from '../../support/redis/client.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

describeOnRedis('a port on a Redis bus', () => {
  test.each(['ring_evicted', 'epoch_reset'])(
    'tells every subscription of a gap before later events: %s',
    async (reason) => {
      const server = await RedisServer.start()
      const { bus: writer } = await node(server.url, { ringSize: 3 })
      const client = meddled(
        server.url,
        (args, send) => send(args),
        () => false,
      )
      const { bus } = await node(server.url, { ringSize: 3, client, checkIntervalMs: Infinity })
      const messages: PortMessage[] = []
      const port = Object.assign(new EventEmitter(), {
        postMessage: (message: PortMessage) => messages.push(message),
      })
      bridgePort(bus, port)
      for (const type of ['job', 'other']) port.emit('message', { op: 'subscribe', id: type, type })
      await bus.publish({ type: 'unmatched' })

      if (reason === 'epoch_reset') await server.call('DEL', KEY)
      else await Promise.all(Array.from({ length: 5000 }, () => writer.publish({ type: 'unmatched' })))
      await writer.publish({ type: 'job' })
      await bus.catchUp()
      await until(() => messages.some(({ type }) => type === 'job'))

      const gap = { type: 'state_resync_required', id: expect.any(Number), data: { reason } }
      expect(messages.slice(-3)).toMatchObject([
        { subscription: 'job', ...gap },
        { subscription: 'other', ...gap },
        { type: 'job' },
      ])
    },
  )
})
