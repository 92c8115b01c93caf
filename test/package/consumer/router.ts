import assert from 'node:assert/strict'
import { once } from 'node:events'
import { MessageChannel } from 'node:worker_threads'
import { EventBus } from 'resumable-bus'
import * as router from 'resumable-bus/router'
import type { Events } from './bus.js'

type Bus = EventBus<Events>
type Add = router.Matched<router.EventIn<Bus>, 'add'>

export async function useRouter() {
  const bus: Bus = new EventBus()
  const compiled: router.CompiledPattern = router.compilePattern('(add|remove)')
  assert.equal(compiled.match('add'), true)

  const handled = new Promise<number>((resolve, reject) => {
    const options: router.HandleEventsOptions<'add'> = {
      type: 'add',
      onGap: ({ from }: router.Gap) => reject(from),
      onError: (error, { pattern }: router.ErrorSource) =>
        reject([error, pattern satisfies router.RoutePattern]),
    }
    const handle: router.Handler<Add> = ({ data }, _: router.HandlerContext) => resolve(data)
    const subscription: router.HandlerSubscription = router.handleEvents(bus, options, handle)
    assert.equal(subscription.closed, false)
  })
  const routed = new Promise<number>((resolve) => {
    const handler: router.HandlerFor<Bus, 'add'> = { pattern: 'add', handle: ({ data }) => resolve(data) }
    const options: router.RouterOptions<Bus, ['add']> = {
      handlers: [handler satisfies router.RouteHandler<Add>],
    }
    assert.equal(router.startRouter(bus, options) instanceof router.EventRouter, true)
  })
  const service = new router.AwaitService(bus)
  const awaited: router.AwaitOptions<Bus, 'add'> = { type: 'add' }
  const waiter: router.ReplyWaiter<Add> = service.prepare(awaited)

  const { port1, port2 } = new MessageChannel()
  const bridge: router.PortBridge = router.bridgePort(
    bus,
    port1 satisfies router.PortLike,
    { label: 'worker' } satisfies router.BridgeOptions,
  )
  port2.postMessage({ op: 'subscribe', id: 1, type: 'add' } satisfies router.PortRequest)
  await once(port1, 'message')

  bus.publish({ type: 'add', data: 5 })
  const message: router.PortMessage = (await once(port2, 'message'))[0]
  const reply: router.Reply<Add> = await waiter.wait()
  assert.deepEqual([await handled, await routed, reply.event.data, message.data], [5, 5, 5, 5])
  assert.equal(router.matchEvents({ type: 'add' } satisfies router.EventPattern)(reply.event), true)
  await assert.rejects(service.await({ type: 'add', timeoutMs: 1 }), router.AwaitTimeoutError)
  bridge.close()
  port1.close()
  bus.close()
}
