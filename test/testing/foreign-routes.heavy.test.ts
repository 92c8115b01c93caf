import { constant } from 'fast-check'
import { it } from 'vitest'
import { sseResponse } from '../../src/server/web/index.ts'
import { checkEndpoint } from '../../src/testing/index.ts'

it.each([
  {},
  { greeting: { data: '42' } },
  { greeting: { event: 'ready', data: {} }, heartbeatEvent: { data: 'ping' }, heartbeatMs: 5 },
])('passes a text route with %j', async (options) => {
  const payloads = ['42', '', '"a"', ' a\r\nb\r', '\ud800', '{"v":1,"type":"snapshot"}', { n: 1 }]
  await checkEndpoint(
    (bus) => (request: Request) => sseResponse(bus, request, { data: 'text', ...options }),
    {
      seed: 1,
      numRuns: 20,
      strict: true,
      events: constant(payloads.map((data) => ({ type: 'message', data }))),
    },
  )
})
