/** Sequential request and reply round trips. */

import { EventEmitter, once } from 'node:events'
import { EventBus } from '../dist/index.js'
import { AwaitService, handleEvents } from '../dist/router.js'

export default {
  section: 'Router',
  sampling: { rounds: 3, warmups: 6, samples: 7 },
  prepare,
  rows: [
    {
      title: 'Request and reply with a timeout',
      unit: 'ns',
      subject: { name: 'AwaitService', create: createAwaitService },
      baselines: [
        { name: '`events.once` (cannot replay)', create: createEventsOnce, timeoutMs: 30_000 },
        { name: '`events.once` without timeout (cannot replay)', create: createEventsOnce },
      ],
    },
  ],
}

async function prepare({ create, requests = 5000, ...options }) {
  const request = create(options)
  return {
    async sample() {
      const start = performance.now()
      for (let i = 0; i < requests; i++) {
        if ((await request(i)) !== i) throw new Error(`request ${i} got another's reply`)
      }
      return ((performance.now() - start) * 1e6) / requests
    },
  }
}

function createAwaitService() {
  const bus = new EventBus()
  const replies = new AwaitService(bus)
  handleEvents(bus, { type: 'request' }, ({ path, data }) => {
    bus.publish({ type: 'response.accept', path, data })
  })
  return async (data) => {
    const reply = replies.prepare({ type: 'response.(accept|reject)', path: 'one' })
    bus.publish({ type: 'request', path: 'one', data })
    const { event } = await reply.wait()
    return event.data
  }
}

function createEventsOnce({ timeoutMs }) {
  const emitter = new EventEmitter()
  emitter.on('request', (data) => emitter.emit('response', data))
  return async (data) => {
    const abort = timeoutMs === undefined ? undefined : new AbortController()
    const timer = abort && setTimeout(() => abort.abort(), timeoutMs)
    const reply = once(emitter, 'response', abort && { signal: abort.signal })
    emitter.emit('request', data)
    const [answer] = await reply
    clearTimeout(timer)
    return answer
  }
}
