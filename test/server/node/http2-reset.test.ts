/** If a stream is reset in the wrong way, Node.js 24 and later abort the process, and with it these tests. */

import { once } from 'node:events'
import { type ClientHttp2Session, connect, constants, type OutgoingHttpHeaders } from 'node:http2'
import { describe, expect, it, onTestFinished } from 'vitest'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { encode, type FetchHandler, handle } from '../../support/http/fetch-handler.ts'

const ROUNDS = 5

async function sessionWith(handler: FetchHandler): Promise<ClientHttp2Session> {
  const route: FetchHandler = (request) => (request.method === 'GET' ? new Response() : handler(request))
  const session = connect((await handle(route, { http2: true })).url())
  onTestFinished(() => session.destroy())
  return session
}

/** Resolves with the code that closed the stream. */
function post(session: ClientHttp2Session, headers?: OutgoingHttpHeaders): Promise<number> {
  const stream = session.request({ ':method': 'POST', ...headers }).on('error', () => {})
  stream.resume().end('question')
  return new Promise((resolve) => stream.on('close', () => resolve(stream.rstCode)))
}

async function expectAlive(session: ClientHttp2Session): Promise<void> {
  expect((await once(session.request().resume(), 'response'))[0][':status']).toBe(200)
}

const fail = (controller: ReadableStreamDefaultController) => controller.error(new Error('the model is down'))

describe.each(['text/plain', 'text/event-stream'])('an HTTP/2 response of %s', (type) => {
  const headers = { 'content-type': type }

  it.each<[string, UnderlyingDefaultSource]>([
    ['at once', { start: fail }],
    ['at its first read', { pull: fail }],
    ['after a chunk', { start: (controller) => controller.enqueue(encode('a')), pull: fail }],
    ['in the next turn', { start: (controller) => void setImmediate(fail, controller) }],
  ])('is reset if its body fails %s, and its connection lives on', async (_, source) => {
    const session = await sessionWith(async (request) => {
      await request.text()
      return new Response(new ReadableStream(source), { headers })
    })
    for (let round = 0; round < ROUNDS; round++) {
      expect(await post(session)).toBe(constants.NGHTTP2_INTERNAL_ERROR)
    }
    await expectAlive(session)
  })

  it('is reset if its resumable run is stopped as it begins', async () => {
    const chat = resumable(
      async (request) => {
        await request.text()
        return new Response(new ReadableStream(), { headers })
      },
      { ownerOf: () => 'ada', nameOf: () => 'chat' },
    )
    const session = await sessionWith(async (request) => {
      const response = await chat(request)
      void chat.stop(new Request(request.url), 'chat')
      return response
    })
    for (let round = 0; round < ROUNDS; round++) {
      expect(await post(session, { 'idempotency-key': `${round}` })).toBe(constants.NGHTTP2_INTERNAL_ERROR)
    }
    await expectAlive(session)
  })
})
