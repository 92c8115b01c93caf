import { Readable } from 'node:stream'
import { describe, expect, it, vi } from 'vitest'
import { connectBus, connectChannels, connectSse } from '../../../src/client/index.ts'
import { createAcpHttpStream } from '../../../src/integrations/acp/index.ts'
import { resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { INITIALIZE } from '../../support/acp/bridge.ts'

const URL = 'http://localhost/events'
const headers = new Headers({ 'content-type': 'text/event-stream; resumable=abc' })
const head = { ok: true, status: 200, headers }

const CLIENTS: Record<string, (fetch: typeof globalThis.fetch) => Promise<unknown>> = {
  connectBus: (fetch) => connectBus(URL, { fetch }).next(),
  connectSse: (fetch) => connectSse(URL, { fetch }).next(),
  'a channel': (fetch) => connectBus(connectChannels(URL, { fetch }).channel('a')).next(),
  resumingFetch: async (fetch) => (await resumingFetch({ fetch, assumeResumable: true })(URL)).text(),
  ACP: (fetch) =>
    createAcpHttpStream(URL, { fetch })
      .writable.getWriter()
      .write(INITIALIZE as never),
}

function lockedResponse() {
  const response = new Response('', head)
  response.body?.getReader()
  return response
}

describe.each(Object.entries(CLIENTS))('%s', (_, read) => {
  it.each([
    ['no headers', () => ({ status: 200 })],
    ['no status', () => ({ ok: true })],
    ['no body', () => head],
    ['a locked body', lockedResponse],
    ['chunks of text', () => ({ ...head, body: Readable.from(['text']) })],
  ])('ends at once if a response has %s', async (_, respond) => {
    const fetch = vi.fn(async () => respond() as Response)
    await expect(read(fetch)).rejects.toMatchObject({
      code: 'invalid_argument',
      message: expect.stringContaining('fetch must'),
    })
    expect(fetch).toHaveBeenCalledOnce()
  })
})

it('retries a fetch that resolves with nothing on failure, and destroys a Node body at the end', async () => {
  const body = new Readable({ read() {} })
  body.push('data: hello\n\n')
  const fetch = vi
    .fn()
    .mockResolvedValueOnce(undefined)
    .mockResolvedValue({ ...head, body })
  const stream = connectSse(URL, { fetch, retryMs: 1 })
  expect((await stream.next()).value).toMatchObject({ data: 'hello' })
  stream.close()
  expect(body.destroyed).toBe(true)
})
