/** The route of docs/reference/client.md whose clients choose their queue size, as printed. */

import { expect, test } from 'vitest'
import { EventBus } from '../../src/index.ts'
import * as web from '../../src/server/web/index.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'

const { events } = evaluate<{ events(bus: EventBus, request: Request): Response }>(
  printedWith('reference/client.md', "get('maxQueued')"),
  { 'resumable-bus/web': web },
)

test.each([
  ['', 200, 256],
  ['?maxQueued=16', 200, 16],
  ['?maxQueued=2048', 200, 2048],
  ['?maxQueued=15', 400, undefined],
  ['?maxQueued=2049', 400, undefined],
  ['?maxQueued=many', 400, undefined],
])('/events%s gets %i and a queue of %s', (query, status, maxQueued) => {
  const bus = new EventBus()
  const response = events(bus, new Request(`http://host/events${query}`))
  expect([response.status, bus.stats().subscribers[0]?.maxQueued]).toEqual([status, maxQueued])
  bus.close({ drain: false })
})
