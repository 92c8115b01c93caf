import { expect, test } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import { EventBus, readHistory } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { range } from '../support/bus/frames.ts'
import { importPrinted } from '../support/manual/printed.ts'

type Route = (bus: EventBus, request: Request) => Response | Promise<Response>

const { warnings } = importPrinted<{ warnings: Route }>('guides/history.md', 'warnings-route.ts', {
  'resumable-bus': { readHistory },
  'resumable-bus/web': { sseResponse },
})

/** The bus has `count` warnings and then 20 other events. One more warning follows the request. */
async function read(route: Route, count: number, query = '', headers = {}): Promise<unknown[]> {
  const bus = new EventBus()
  for (let n = 1; n <= count + 20; n++) bus.publish({ type: n <= count ? 'warning' : 'line', data: n })
  async function fetch() {
    const response = await route(bus, new Request(`http://localhost/${query}`, { headers }))
    bus.publish({ type: 'warning', data: 'live' })
    bus.end()
    return response
  }
  const received: unknown[] = []
  for await (const frame of connectBus('http://localhost/', { fetch })) {
    if (frame.id || frame.type === 'state_resync_required') received.push(frame.data)
  }
  return received
}

test('`last` counts events before the filter', async () => {
  const route: Route = (bus, request) =>
    sseResponse(bus, request, { from: { last: 10 }, filter: ({ type }) => type === 'warning' })
  expect(await read(route, 15)).toEqual(['live'])
})

test.each([0, 3, 15])('a new client gets up to ten of %i matches, and then live ones', async (count) => {
  expect(await read(warnings, count)).toEqual([...range(1, count).slice(-10), 'live'])
})

test('a client with a cursor gets every match that it missed', async () => {
  const missed = [...range(1, 15).slice(2), 'live']
  expect(await read(warnings, 15, '?lastEventId=2')).toEqual(missed)
  expect(await read(warnings, 15, '', { 'last-event-id': '2' })).toEqual(missed)
})

test('a client is told to retry if the history cannot be read', async () => {
  const bus = new EventBus()
  bus.close()
  const response = await warnings(bus, new Request('http://localhost/'))
  expect([response.status, await response.text()]).toEqual([200, 'retry: 3000\n\n'])
})
