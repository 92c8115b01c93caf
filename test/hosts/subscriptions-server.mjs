/**
 * Runs every server of docs/integrations/subscriptions.md in one process. It takes the place of the page's bus.ts, so that each test can have a
 * new bus.
 */

import { ORPCError } from '@orpc/server'
import { createClient } from 'redis'
import { EventBus } from 'resumable-bus'
import { createRedisBus } from 'resumable-bus/redis'

export let bus
let attempts = 0

const COMMANDS = {
  /** any-port.mjs then sends the port. */
  async start(file) {
    await import(`./${file}`)
  },
  async open({ redis, ...options }) {
    await bus?.close()
    bus = redis
      ? await createRedisBus({ ...options, client: createClient({ url: redis }), key: 'events' })
      : new EventBus(options)
    const subscribe = bus.subscribe.bind(bus)
    attempts = 0
    bus.subscribe = (subscribeOptions) => {
      attempts++
      return subscribe(subscribeOptions)
    }
  },
  /** In one turn of the event loop. */
  async publish({ first, count, padding }) {
    const texts = Array.from({ length: count }, (_, index) => `${first + index} 再開${' '.repeat(padding)}`)
    await Promise.all(texts.map((text) => bus.publish({ type: 'message', data: { text } })))
  },
  /** Makes oRPC's procedure throw after its response has begun. */
  refuse(code) {
    bus.subscribe = () => {
      throw new ORPCError(code)
    }
  },
  end: () => bus.end(),
  close: () => bus.close(),
  /** Calls of `subscribe`. A WebSocket client retries without a new connection. */
  attempts: () => attempts,
  subscribers: () => bus.stats().subscribers.length,
  isDelivering: () => bus.stats().subscribers.some(({ queued, maxQueued }) => queued < maxQueued),
}

process.on('message', async ({ id, command, input }) => {
  process.send({ id, result: await COMMANDS[command](input) })
})
process.on('disconnect', () => process.exit())
