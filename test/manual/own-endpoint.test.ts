/** The endpoint of docs/integrations/own-endpoint.md, as printed. test/package/readme.test.ts runs its `checkEndpoint`. */

import { describe, expect, onTestFinished, test } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import * as root from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { until } from '../support/until.ts'
import { createApp } from './own-endpoint.ts'

/** Collects event IDs and resync reasons until the stream ends. */
function read(bus: root.BusLike, headers: Record<string, string> = {}) {
  const app = createApp(bus)
  const stream = connectBus('http://localhost/events', {
    fetch: async (url, init) => app.request(url, { ...init, headers: { ...init.headers, ...headers } }),
  })
  onTestFinished(() => stream.close())
  const received: unknown[] = []
  const ended = (async () => {
    for await (const frame of stream) {
      if (frame.id !== undefined) received.push(frame.id)
      else if (frame.type === 'state_resync_required') received.push(frame.data.reason)
    }
    return received
  })()
  return { stream, ended }
}

function publish(bus: root.EventBus, count: number): void {
  for (let n = 0; n < count; n++) bus.publish({ type: 'tick' })
}

describe('the hand-written endpoint', () => {
  test.each([
    { name: 'delivers a burst of 1,000 events', ringSize: 8000, expected: range(1, 1000) },
    {
      name: 'reports the part of a burst that has left the ring',
      ringSize: 10,
      expected: expect.arrayContaining([1, 'ring_evicted', ...range(991, 1000)]),
    },
  ])('$name', async ({ ringSize, expected }) => {
    const bus = new root.EventBus({ ringSize })
    const { stream, ended } = read(bus)
    await until(() => stream.cursor === `${bus.epoch}:0`)
    publish(bus, 1000)
    bus.end()
    expect(await ended).toEqual(expected)
  })

  test.each([
    ['not a cursor', ['invalid_cursor', 2]],
    ['earlier:7', ['epoch_reset', 1, 2]],
  ])('reports the cursor %j', async (cursor, expected) => {
    const bus = new root.EventBus()
    publish(bus, 1)
    const { ended } = read(bus, { 'last-event-id': cursor })
    await until(() => bus.subscriberCount === 1)
    publish(bus, 1)
    bus.end()
    expect(await ended).toEqual(expected)
  })

  test('unsubscribes from a quiet bus when its client leaves', async () => {
    const bus = new root.EventBus()
    const response = await createApp(bus).request('/events')
    expect(bus.subscriberCount).toBe(1)
    await response.body?.cancel()
    await until(() => bus.subscriberCount === 0)
  })
})
