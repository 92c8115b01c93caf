import * as http2 from 'node:http2'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import { expect, onTestFinished, test, vi } from 'vitest'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { toNodeHandler } from '../../../src/server/node/index.ts'
import { scripted, textReader } from '../../support/fetch/answers.ts'
import { wordsOf } from '../../support/fetch/server.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'

vi.setConfig({ testTimeout: 30_000 })

const WORDS = wordsOf(50)
const TEXT = WORDS.join('')
const CUTS = 5

/** A route whose response the test writes. */
function scriptedRoute() {
  const { calls, handler } = scripted({ headers: { 'content-type': 'text/event-stream' } })
  return { calls, answer: vi.fn(resumable(handler)) }
}

/** Disconnects the client after each part of the response. A part that middleware held back would never arrive. */
async function expectResumes(
  { calls, answer }: ReturnType<typeof scriptedRoute>,
  port: number,
  send: typeof fetch,
): Promise<void> {
  const proxy = await chaosProxy(port)
  const reader = textReader(
    await resumingFetch({ fetch: send })(proxy.url, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: '{"question":1}',
    }),
  )
  let text = ''
  for (let part = 1; part <= CUTS + 1; part++) {
    if (part > 1) proxy.cut()
    for (const word of WORDS) calls[0]?.write(word)
    while (text.length < part * TEXT.length) text += await reader.next()
  }
  calls[0]?.end()
  expect([text, await reader.next()]).toEqual([TEXT.repeat(CUTS + 1), undefined])
  expect(answer.mock.calls.length).toBeGreaterThan(CUTS)
  expect(await Promise.all(calls.map(({ request }) => request.text()))).toEqual(['{"question":1}'])
}

/** A `fetch` with a session of HTTP/2 for each request. */
const fetchOverHttp2 = async (input: string | URL | Request, init: RequestInit = {}): Promise<Response> => {
  const session = http2.connect(String(input))
  const stream = session.request({
    ':method': init.method,
    ...(init.headers as Record<string, string>),
  })
  stream.once('close', () => session.destroy())
  init.signal?.addEventListener('abort', () => stream.close(http2.constants.NGHTTP2_CANCEL))
  const head = new Promise<http2.IncomingHttpHeaders>((resolve, reject) => {
    session.once('error', reject)
    stream.once('error', reject)
    stream.once('response', resolve)
    stream.once('close', () => reject(new TypeError('closed without an answer')))
  })
  stream.end(init.body as string | Uint8Array)
  const { ':status': status, ...headers } = await head
  const body = Readable.toWeb(stream) as unknown as ReadableStream
  return new Response(body, {
    status: Number(status),
    headers: Object.entries(headers) as [string, string][],
  })
}

test('HTTP/2', async () => {
  const route = scriptedRoute()
  const server = http2.createServer(toNodeHandler(route.answer))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => void server.close())
  const { port } = server.address() as AddressInfo
  await expectResumes(route, port, fetchOverHttp2 as typeof fetch)
})
