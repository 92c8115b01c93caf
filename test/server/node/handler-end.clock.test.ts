/** The end of a response of `toNodeHandler` whose client is behind. */

import { expect, test } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { type FetchHandler, toNodeHandler } from '../../../src/server/node/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { passWithTurns } from '../../support/clock.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { fakeClock } from '../../support/http/surfaces.ts'

/** Returns the socket of a client that has read nothing for five seconds. */
async function pausedOn(handler: FetchHandler) {
  fakeClock()
  const { req, res, socket } = fakeExchange({ headers: { host: 'test' }, open: false })
  void toNodeHandler(handler)(req, res)
  await passWithTurns(0)
  await passWithTurns(5000)
  return socket
}

test.each(['text/event-stream', 'text/plain'])("a handler's own %s arrives whole", async (type) => {
  const text = 'data: last\n\n'
  const socket = await pausedOn(() => new Response(text, { headers: { 'content-type': type } }))
  expect(socket.destroyed).toBe(false)
  socket.open()
  await passWithTurns(0)
  expect(socket.received.text).toBe(text)
})

test('the stream of a bus is cut, since its client can resume', async () => {
  const bus = new EventBus()
  const socket = await pausedOn((request) => {
    const response = sseResponse(bus, request)
    bus.end()
    return response
  })
  expect(socket.destroyed).toBe(true)
})
