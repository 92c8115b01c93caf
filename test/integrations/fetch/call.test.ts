import { getEventListeners } from 'node:events'
import { expect, onTestFinished, test, vi } from 'vitest'
import { type ResumingFetchOptions, resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { scripted } from '../../support/fetch/answers.ts'
import { serveFetch } from '../../support/fetch/server.ts'
import { fetchWire } from '../../support/fetch/wire.ts'
import { collect } from '../../support/garbage.ts'
import { until } from '../../support/until.ts'

const URL = 'http://host/'
const POST = { method: 'POST', body: 'question' }

/** A call whose handler is running, and holds its headers back until `respond`. */
async function pendingCall(options: ResumingFetchOptions, isResumable = true) {
  const { calls, handler } = scripted()
  let respond = () => {}
  const held = (request: Request) =>
    new Promise<Response>((resolve) => {
      const response = handler(request)
      respond = () => resolve(response)
    })
  const { fetch, requests } = fetchWire(isResumable ? resumable(held) : held)
  const client = resumingFetch({ fetch, ...options })
  const abort = new AbortController()
  const response = client(URL, { ...POST, signal: abort.signal })
  const failure = response.then(({ body }) => body?.getReader().read()).catch((error) => error.name)
  await until(() => calls.length > 0, 'the handler')
  return {
    client,
    abort,
    response,
    failure,
    respond,
    requests,
    signal: calls[0]?.request.signal as AbortSignal,
  }
}

const clicks = ['stop', 'stop abort', 'abort stop', 'stop stop'].flatMap((order) =>
  ['after headers', 'before headers', 'before headers of an unknown URL'].map(
    (when) => [order, when] as const,
  ),
)

test.each(clicks)('"%s" %s sends one stop', async (order, when) => {
  const call = await pendingCall({ onAbort: 'detach', assumeResumable: when === 'before headers' })
  if (when === 'after headers') {
    call.respond()
    await call.response
  }
  for (const action of order.split(' ')) {
    if (action === 'stop') void call.client.stop()
    else call.abort.abort()
    await Promise.resolve()
  }
  expect(await call.failure).toBe('AbortError')
  if (when.endsWith('URL')) call.respond()
  await until(() => call.signal.aborted, 'the run to stop')
  expect(call.requests).toHaveLength(2)
})

test('a detached run continues, and a later stop() does not reach it', async () => {
  const { client, abort, response, respond, requests, signal } = await pendingCall({ onAbort: 'detach' })
  respond()
  await response
  abort.abort()
  await until(() => requests[0]?.signal.aborted === true, 'the connection to close')
  await client.stop()
  expect([signal.aborted, requests.length]).toEqual([false, 1])
})

test.each([true, false])(
  'a foreign server gets a disconnect and no stop (it responds: %s)',
  async (responds) => {
    const { client, respond, requests, signal } = await pendingCall({ connectTimeoutMs: 1 }, false)
    const stopped = client.stop()
    if (responds) respond()
    await stopped
    expect([signal.aborted, requests.length]).toEqual([true, 1])
  },
)

test('the key does not reveal the mark', async () => {
  const {
    requests: [request],
  } = await pendingCall({})
  expect(request?.headers.get('resumable-run')).not.toContain(request?.headers.get('idempotency-key'))
})

test('calls share one listener on a signal, which goes with their responses', async () => {
  const { signal } = new AbortController()
  const client = resumingFetch({ fetch: async () => new Response('plain') })
  const texts = Array.from({ length: 30 }, async () => (await client(URL, { signal })).text())
  expect(getEventListeners(signal, 'abort')).toHaveLength(1)
  await Promise.all(texts)
  await vi.waitFor(async () => {
    await collect()
    expect(getEventListeners(signal, 'abort')).toEqual([])
  }, 20_000)
})

test.each([
  [303, 'GET'],
  [307, 'POST'],
])(
  'after a %i, resume and stop go to the final URL, without credentials of the first origin',
  async (status, method) => {
    const { calls, handler } = scripted()
    const wrapped = resumable(handler)
    const tokens = new Set<string | null>()
    const port = await serveFetch(async (request) => {
      tokens.add(request.headers.get('authorization'))
      if (request.method !== method) return new Response(null, { status: 405 })
      const response = await wrapped(request)
      // The first connection ends before any byte.
      return request.headers.get('resumable-run')?.startsWith('start') ? new Response('', response) : response
    })
    const redirect = vi.fn(() => Response.redirect(`http://127.0.0.1:${port}/job`, status))
    const client = resumingFetch()
    const response = await client(`http://127.0.0.1:${await serveFetch(redirect)}`, {
      ...POST,
      headers: { authorization: 'token' },
    })
    calls[0]?.write('a')
    expect([...((await response.body?.getReader().read())?.value ?? [])]).toEqual([97])
    await client.stop()
    await until(() => calls[0]?.request.signal.aborted === true, 'the run to stop')
    expect([response.redirected, redirect.mock.calls.length, calls.length, [...tokens]]).toEqual([
      true,
      1,
      1,
      [null],
    ])
  },
)

test('a retry sends the URL and body of the call, although the caller has reused them', async () => {
  const route = resumable(async (request) => new Response(`${request.url} ${await request.text()}`))
  const bytes = new TextEncoder().encode('first')
  const forms = [new URLSearchParams(), new FormData()]
  for (const form of forms) form.set('field', 'first')
  const url = new globalThis.URL('http://host/one')
  const calls = [bytes, bytes.buffer, ...forms].map((body) => {
    const fetch = vi.fn(fetchWire(route).fetch).mockRejectedValueOnce(new TypeError('offline'))
    return resumingFetch({ fetch, assumeResumable: true })(url, { method: 'POST', body })
  })
  url.pathname = '/two'
  bytes.fill(0)
  for (const form of forms) form.set('field', 'second')
  for (const call of calls) expect(await (await call).text()).toMatch(/\/one .*first/s)
})

test('an empty Idempotency-Key is replaced, so a stop does not reach the handler', async () => {
  const { calls, handler } = scripted()
  const send = resumingFetch({ fetch: fetchWire(resumable(handler)).fetch })
  const response = await send(URL, { ...POST, headers: { 'idempotency-key': '' } })
  await send.stop()
  expect(calls.map(({ request }) => request.signal.aborted)).toEqual([true])
  await expect(response.text()).rejects.toMatchObject({ code: 'run_stopped' })
})

test.each([
  ['a Request with a body', () => new Request(URL, POST)],
  ['a Request without one', () => new Request(URL, { headers: { 'idempotency-key': 'k' } })],
  ['a URL object', () => new globalThis.URL(URL), { method: 'POST' }],
])('a call with %s resumes', async (_, inputOf, init?: RequestInit) => {
  const fates = [{ cutAt: 2 }]
  const route = resumable(() => new Response('text'))
  const { fetch } = fetchWire(route, () => fates.shift() ?? {})
  expect(await (await resumingFetch({ fetch, giveUpMs: 0 })(inputOf(), init)).text()).toBe('text')
})

test('a PUT is passed through, and is not retried', async () => {
  const fetch = vi.fn().mockRejectedValueOnce(new TypeError('reset')).mockResolvedValue(Response.error())
  await expect(resumingFetch({ fetch, assumeResumable: true })(URL, { method: 'PUT' })).rejects.toThrow()
})

test('garbage collection breaks neither the abort of a foreign body nor stop() after a dropped response', async () => {
  // A finalizer may run at any later time.
  const register = vi.spyOn(FinalizationRegistry.prototype, 'register').mockReturnValue()
  onTestFinished(() => register.mockRestore())
  const client = resumingFetch({
    async fetch(url, init) {
      const { readable, writable } = new TransformStream()
      init?.signal?.addEventListener('abort', () => void writable.abort(new Error('aborted')))
      return new Response(readable, { headers: url === URL ? {} : { 'resumable-run': 'run1' } })
    },
  })
  const abort = new AbortController()
  const { body } = await client(URL, { signal: abort.signal })
  await client(`${URL}run`).then(() => {})
  register.mockClear()
  await collect()
  abort.abort()
  await expect(body?.getReader().read()).rejects.toThrow('aborted')
  await client.stop()
})
