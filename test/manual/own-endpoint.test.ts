/** The endpoint of docs/integrations/own-endpoint.md, as printed. test/package/readme.test.ts runs its `checkEndpoint`. */

import { createServer, get, type RequestListener } from 'node:http'
import { describe, expect, onTestFinished, test } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import * as root from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { range } from '../support/bus/frames.ts'
import { bodyOf, listen } from '../support/http/write-rules.ts'
import { printedWith } from '../support/manual/printed.ts'
import { until } from '../support/until.ts'
import { createApp, PRINTED_ROUTES } from './own-endpoint.ts'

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

/** The first ID of a response. */
async function firstIdOf(route: RequestListener, query: string, headers = {}): Promise<string | undefined> {
  const address = await listen(createServer(route))
  let text = ''
  for await (const chunk of await bodyOf(get({ ...address, path: `/events?${query}`, headers }))) {
    text += chunk
    if (/^id: .*\n/m.test(text)) break
  }
  return /^id: (.*)/m.exec(text)?.[1]
}

describe.each(Object.entries(PRINTED_ROUTES))('the printed route for %s', (_, createRoute) => {
  test.each([
    ['the query', {}, 'e1:2'],
    ['the header before the query', { 'last-event-id': 'e1:2' }, 'e1:3'],
  ])('takes the cursor from %s', async (_, headers, id) => {
    const bus = new root.EventBus({ epoch: 'e1' })
    publish(bus, 4)
    onTestFinished(() => bus.close())
    expect(await firstIdOf(createRoute(bus), 'q=why?&lastEventId=e1%3A1', headers)).toBe(id)
  })
})

test.each([
  ['lastEventId=2', {}],
  ['', { 'last-event-id': '2' }],
])("Switching replays everything for an old route's ID in %j %j", async (query, headers) => {
  const bus = new root.EventBus({ epoch: 'e1' })
  publish(bus, 4)
  const code = printedWith('guides/switching.md', '`old:').replace(/^import.*/, '')
  const route: RequestListener = (req, res) =>
    new Function('serveSse', 'bus', 'req', 'res', code)(serveSse, bus, req, res)
  expect(await firstIdOf(route, query, headers)).toBe('e1:1')
})
