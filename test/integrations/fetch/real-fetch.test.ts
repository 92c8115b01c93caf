/** What only the `fetch` of the runtime shows, over real connections. */

import { expect, onTestFinished, test, vi } from 'vitest'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { codeOf, scripted, textReader } from '../../support/fetch/answers.ts'
import { serveFetch } from '../../support/fetch/server.ts'
import { collect } from '../../support/garbage.ts'
import { until } from '../../support/until.ts'

const POST = { method: 'POST', body: 'question' }

async function urlOf(handler: (request: Request) => Response | Promise<Response>): Promise<string> {
  return `http://127.0.0.1:${await serveFetch(handler)}/`
}

test.each([
  ['of another server', {}, undefined],
  ['that is not 2xx', { status: 500 }, {}],
  ['for which there was no room', {}, { maxTotalBytes: 1 }],
])('an abort ends the body and the handler of an answer %s', async (_name, init, options) => {
  const { calls, handler } = scripted(init)
  const url = await urlOf(options ? resumable(handler, options) : handler)
  const abort = new AbortController()
  const reader = textReader(await resumingFetch()(url, { ...POST, signal: abort.signal }))
  const next = reader.next()
  abort.abort()
  calls[0]?.write('more')
  await expect(next).rejects.toThrow('aborted')
  await until(() => calls[0]?.request.signal.aborted === true, 'the handler to be told')
})

test('a first connection that is replaced is closed', async () => {
  const page = new EventTarget()
  vi.stubGlobal('navigator', { onLine: true })
  vi.stubGlobal('addEventListener', page.addEventListener.bind(page))
  onTestFinished(() => void vi.unstubAllGlobals())
  const wrapped = resumable(scripted().handler)
  const requests: Request[] = []
  const url = await urlOf((request) => {
    requests.push(request)
    return wrapped(request)
  })
  const response = await resumingFetch()(url, POST)
  page.dispatchEvent(new Event('online'))
  await until(() => requests[0]?.signal.aborted === true, 'the connection to close')
  await response.body?.cancel()
  await wrapped.drain()
})

test('a run is stopped before its head, though the only answer so far was an error', async () => {
  const signals: AbortSignal[] = []
  const url = await urlOf(
    resumable(({ signal }) =>
      signals.push(signal) === 1 ? new Response(null, { status: 429 }) : new Promise<Response>(() => {}),
    ),
  )
  const client = resumingFetch({ assumeResumable: true })
  await client(url, POST)
  const abort = new AbortController()
  const answer = client(url, { ...POST, signal: abort.signal })
  await until(() => signals.length === 2, 'the handler to run')
  abort.abort()
  await expect(answer).rejects.toThrow('aborted')
  await until(() => signals[1]?.aborted === true, 'the run to stop')
})

test('a stream with which another server answers a stop is closed', async () => {
  const { calls, handler } = scripted()
  const abort = new AbortController()
  const url = await urlOf((request) => {
    abort.abort()
    return handler(request)
  })
  await expect(resumingFetch({ assumeResumable: true })(url, { signal: abort.signal })).rejects.toThrow(
    'aborted',
  )
  await until(() => calls[1]?.isCancelled === true, 'the stream to close')
})

test('the Content-Length that a caller gave is not sent with requests that have no body', async () => {
  const { calls, handler } = scripted()
  const url = await urlOf(resumable(handler))
  const client = resumingFetch({ giveUpMs: 0 })
  const response = await client(url, { ...POST, headers: { 'content-length': '8' } })
  calls[0]?.fail()
  // Only a resume brings the code.
  expect(await codeOf(textReader(response).next())).toBe('run_failed')
})

test('a request is not kept once its answer is complete', async () => {
  const requests: WeakRef<Request>[] = []
  const wrapped = resumable((request) => {
    requests.push(new WeakRef(request))
    return new Response('answer')
  })
  const url = await urlOf((request) => {
    requests.push(new WeakRef(request))
    return wrapped(request)
  })
  await (await resumingFetch()(url, POST)).text()
  await collect()
  expect(requests.map((request) => request.deref())).toEqual([undefined, undefined])
})

test('a Request with a body follows a redirect', async () => {
  const wrapped = resumable((request) => new Response(request.body))
  const url: string = await urlOf((request) =>
    request.url === url ? wrapped(request) : Response.redirect(url, 308),
  )
  expect(await (await resumingFetch()(new Request(`${url}old`, POST))).text()).toBe('question')
})
