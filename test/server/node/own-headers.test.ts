import { createServer } from 'node:http'
import { expect, test } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { serveChannels, serveSse, sseTransport } from '../../../src/server/node/index.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { listen } from '../../support/http/write-rules.ts'

test.each(['stream', 'channels', 'transport'])(
  "a %s accepts the response's own Connection header, as Fastify passes it during a shutdown",
  async (kind) => {
    const bus = new EventBus()
    const server = createServer((req, res) => {
      const options = { headers: { ...res.setHeader('Connection', 'close').getHeaders(), 'x-app': '1' } }
      if (kind === 'stream') void serveSse(bus, req, res, options)
      else if (kind === 'channels') void serveChannels(() => ({ bus }), req, res, options)
      else sseTransport(req, res, options)
    })
    const { headers, body } = await fetch(`http://127.0.0.1:${(await listen(server)).port}`)
    expect([headers.get('connection'), headers.get('x-app')]).toEqual(['close', '1'])
    await body?.cancel()
  },
)

test('options whose filter is inherited are refused with that header, instead of losing the filter', async () => {
  const { req, res } = fakeExchange()
  const options = Object.assign(Object.create({ filter: () => false }), { headers: { connection: 'close' } })
  const done = serveSse(new EventBus(), req, res.setHeader('connection', 'close'), options)
  res.end()
  await expect(done).rejects.toThrow(TypeError)
})
