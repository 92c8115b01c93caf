import { getEventListeners } from 'node:events'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { type ResumingFetchOptions, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { pass, passWithTurns } from '../../support/clock.ts'
import { hops } from '../../support/until.ts'

const URL = 'http://host/'
const POST = { method: 'POST', body: 'question' }

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
})
afterEach(() => {
  vi.unstubAllGlobals()
  vi.useRealTimers()
})

type Step = (mark: string) => Response | Promise<Response>

const run =
  (id = 'run1', isComplete = true): Step =>
  (mark) =>
    new Response(isComplete ? `text\0${mark}` : 'te', { headers: { 'resumable-run': id } })
const plain =
  (status: number, headers = {}): Step =>
  () =>
    new Response('plain', { status, headers })
const refusal = (status: number, code: string): Step => plain(status, { 'resumable-run': code })
const unknown = refusal(404, 'run_unknown')
const unavailable = refusal(503, 'unavailable')
const partial = run('run1', false)
function empty(init?: ResponseInit, source?: UnderlyingDefaultSource): Step {
  return () => new Response(source ? new ReadableStream(source) : '', init)
}
const truncated = empty()
const stalled = empty({ headers: { 'resumable-run': 'run1' } }, {})
const endsLater = empty({}, { start: (body) => void setTimeout(() => body.close(), 1000) })
const breaks = empty({}, { start: (body) => body.error(new Error('broken')) })
function having(members: object, step: Step): Step {
  return async (mark) => Object.defineProperties(await step(mark), Object.getOwnPropertyDescriptors(members))
}
const redirected = (step: Step) => having({ redirected: true, url: `${URL}job` }, step)
const silence: Step = () => new Promise(() => {})
const reset: Step = () => Promise.reject(new TypeError('reset'))
const slow =
  (ms: number, step: Step): Step =>
  (mark) =>
    new Promise((resolve) => setTimeout(() => resolve(step(mark)), ms))

type Options = ResumingFetchOptions & { body?: unknown; ping?: Step }

/** Responds to each request with the next step, and repeats the last one. A request for another key gets `ping`. */
function script(steps: Step[], { ping = unknown, ...options }: Options = {}) {
  const sent: (RequestInit & { verb: string })[] = []
  const isOpen: (() => boolean)[] = []
  const keys = new Map<string, string | null>()
  const client = resumingFetch({
    assumeResumable: true,
    ...options,
    async fetch(_, init) {
      const headers = new Headers(init?.headers)
      const [verb = '', mark = ''] = `${headers.get('resumable-run')}`.split(' ')
      if (verb === 'start') keys.set(mark, headers.get('idempotency-key'))
      const isPing = verb === 'resume' && keys.get(mark) !== headers.get('idempotency-key')
      const step = isPing ? ping : (steps[sent.push({ ...init, verb }) - 1] ?? (steps.at(-1) as Step))
      let response: Response | undefined
      if (step !== reset)
        isOpen.push(() => (response ? !!response.body && !response.bodyUsed : !init?.signal?.aborted))
      response = await step(mark)
      return response
    },
  })
  /** Lets everything end. No timer or connection may be left, and nothing for `stop()` to do. */
  async function finish() {
    await pass(600_000)
    const verbs = sent.map(({ verb }) => verb)
    await client.stop()
    expect([vi.getTimerCount(), isOpen.filter((is) => is()), sent.length]).toEqual([0, [], verbs.length])
    return verbs
  }
  return { client, sent, finish }
}

const outcomeOf = (call: Promise<Response>) =>
  call
    .then(async (response) => `${response.status} ${await response.text()}`)
    .catch((error) => (error.status ? `${error.status} ${error.code}` : `${error.code}: ${error.message}`))

async function ask(steps: Step[], { body = 'question', ...options }: Options = {}) {
  const { client, finish } = script(steps, options)
  const result = outcomeOf(client(URL, { method: 'POST', body: body as BodyInit }))
  const verbs = await finish()
  return { result: await result, starts: verbs.filter((verb) => verb === 'start').length }
}

test.each<[string, Step[], string, number, Options?]>([
  ['a lost request is repeated', [reset, run()], '200 text', 2],
  ['a run is joined after a gateway timeout', [plain(504), plain(502), run()], '200 text', 1],
  ['a request that a gateway dropped is repeated', [plain(502), unknown, run()], '200 text', 2],
  [
    'a second 502 from a reachable server is returned',
    [plain(502), unknown, plain(502), unknown],
    '502 plain',
    2,
  ],
  ['a 502 with a run header is returned at once', [plain(502, { 'resumable-run': '' })], '502 plain', 1],
  ['a lasting gateway error is returned', [plain(503)], '503 plain', 1],
  [
    'a Retry-After beyond giveUpMs is not waited for',
    [plain(503, { 'retry-after': '500' }), run()],
    '503 plain',
    1,
  ],
  ['a 429 is returned', [plain(429)], '429 plain', 1],
  ['truncated headers are no empty response', [truncated, unknown, run()], '200 text', 2],
  ['a response that passed through is returned', [plain(200)], '200 plain', 1],
  ['a request on a dead connection is repeated', [silence, unknown, run()], '200 text', 2],
  ['a response on a dead connection is joined', [silence, run()], '200 text', 1],
  ['a handler may take longer than giveUpMs', [slow(400_000, run()), silence], '200 text', 1],
  ['a slow handler’s error is returned', [slow(60_000, plain(500)), silence], '500 plain', 1],
  ['a refusal is final', [refusal(422, 'key_reused')], '422 key_reused', 1],
  ['a resume never joins another run', [run('run1', false), run('run2')], '200 run_unknown', 1],
  ['a resume with a truncated run ID is repeated', [partial, run('ru'), run()], '200 text', 1],
  [
    'a 404 has a new grace period',
    [partial, plain(404), slow(9999, partial), plain(404), run()],
    '200 text',
    1,
  ],
  ['a 403 is final', [partial, plain(403)], '403 http_error', 1, { body: new Blob([], { type: 'a/b' }) }],
  ['a refusal gets its status back', [refusal(200, 'key_reused')], '422 key_reused', 1],
  ['run_unknown is final for a start', [unknown, run()], '404 run_unknown', 1],
  ['a lasting unavailable rejects', [unavailable], '503 unavailable', expect.any(Number)],
  ['the gateway error of a lookup is not returned', [plain(502), plain(504)], '502 plain', 1],
  ['each outage allows a start', [plain(502), unknown, plain(502), reset, unknown, run()], '200 text', 3],
  ['a route that has redirected is not called again', [redirected(plain(502)), run()], '502 plain', 1],
  ['truncated headers are never returned', [truncated, unknown, truncated, unknown], '404 run_unknown', 2],
  ['an empty error is complete', [empty({ status: 500 })], '500 ', 1],
  ['an empty body with a length is complete', [empty({ headers: { 'content-length': '0' } })], '200 ', 1],
  ['an empty chunked body is complete', [empty({ headers: { 'transfer-encoding': 'chunked' } })], '200 ', 1],
  ['a 204 with an empty stream is complete', [having({ status: 204 }, empty())], '204 ', 1],
  ['a 205 with an empty stream is complete', [having({ status: 205 }, empty())], '205 ', 1],
  ['a run without a body is complete', [empty({ headers: { 'resumable-run': 'none' } })], '200 ', 1],
  ['a body that ends later is complete', [endsLater], '200 ', 1],
  ['a body that fails is not repeated', [breaks], 'undefined: broken', 1],
  ['a response need not have clone()', [having({ clone: undefined }, plain(200))], '200 plain', 1],
  ['a body may be null', [run()], '200 text', 1, { body: null }],
  ['the original response wins over a run', [slow(10_500, plain(201)), run()], '201 plain', 1],
  ['the original response wins over run_unknown', [slow(10_500, plain(500)), unknown], '500 plain', 1],
  ['a handler outlasts failed lookups', [slow(60_000, plain(500)), plain(502), unavailable], '500 plain', 1],
  ['a slow handler outlasts failed pings', [slow(60_000, run())], '200 text', 1, { ping: reset }],
  ['a stream is refused', [unavailable, unknown], '503 unavailable', 1, { body: new ReadableStream() }],
  ['a stream’s run is looked up', [reset, unavailable, run()], '200 text', 1, { body: new ReadableStream() }],
])('%s', async (_, steps, result, starts, options = {}) => {
  expect(await ask(steps, options)).toEqual({ result, starts })
})

test('a server that stays silent is given up', async () => {
  expect(await ask([silence], { ping: silence })).toEqual({
    result: 'connection_timeout: no response within connectTimeoutMs',
    starts: 1,
  })
})

test('a restarted upload gets twice the time', async () => {
  const steps = [silence, unknown, unknown, slow(30_000, run()), unknown]
  expect(await ask(steps, { body: 'x'.repeat(120_000) })).toEqual({ result: '200 text', starts: 2 })
})

test('a slow upload is not restarted', async () => {
  const body = new FormData()
  body.set('file', new Blob([new Uint8Array(1_000_000)]))
  expect(await ask([slow(100_000, run()), unknown], { body })).toEqual({ result: '200 text', starts: 1 })
})

test.each([reset, plain(502), refusal(503, 'unavailable')])(
  'a one-shot body is sent once (%#)',
  async (failure) => {
    async function* upload() {
      yield 'part'
    }
    expect(await ask([failure, unknown, run()], { body: upload() })).toMatchObject({ starts: 1 })
  },
)

test('an unknown URL is retried only if it says that the handler did not run', async () => {
  const options = { assumeResumable: false }
  expect(await ask([plain(503), run()], options)).toEqual({ result: '503 plain', starts: 1 })
  expect(await ask([refusal(503, 'unavailable'), run()], options)).toEqual({ result: '200 text', starts: 2 })
})

test.each<[string, string, RequestInit]>([
  ['a relative URL', '/chat', { method: 'POST' }],
  ['a password in the URL', 'http://ann:secret@host/chat', { method: 'POST' }],
  ['a GET with a body', 'http://host/chat', { body: 'question' }],
  ['an invalid option', 'http://host/chat', { method: 'POST', redirect: 'never' as never }],
])('a request that fetch refuses is not retried: %s', async (_, url, init) => {
  const fetch = vi.fn<typeof globalThis.fetch>(async (input, init) =>
    Response.json(new Request(input, init).url),
  )
  const failure = resumingFetch({ fetch, assumeResumable: true })(url, init).catch((error) => error)
  await vi.runAllTimersAsync()
  expect(await failure).toBeInstanceOf(TypeError)
  expect(fetch).toHaveBeenCalledOnce()
})

test('a network error is retried for a URL that only a custom fetch accepts', async () => {
  const fetch = vi.fn<typeof globalThis.fetch>(async () => new Response(null, { status: 204 }))
  fetch.mockRejectedValueOnce(new TypeError('reset'))
  const response = resumingFetch({ fetch, assumeResumable: true })('/chat', { method: 'POST' })
  await vi.runAllTimersAsync()
  expect((await response).status).toBe(204)
})

test.each<[string, Step[], string, number]>([
  ['a run, also if a later response passed through', [run(), plain(200)], URL, 2],
  ['no run behind a redirect', [redirected(run())], URL, 1],
  ['no run of another URL', [run()], `${URL}other`, 1],
])('a URL is known to be resumable after %s', async (_, earlier, url, attempts) => {
  const { client, finish } = script([...earlier, reset, run()], { assumeResumable: false })
  for (const _ of earlier) await outcomeOf(client(new Request(url)))
  void outcomeOf(client(new Request(URL)))
  expect(await finish()).toHaveLength(earlier.length + attempts)
})

test('cancel() of a foreign body reaches its source', async () => {
  const cancel = vi.fn()
  const response = script([empty({}, { cancel })]).client(URL, POST)
  await pass(1000)
  await (await response).body?.cancel()
  expect(cancel).toHaveBeenCalledOnce()
})

test.each<[string, Step[], HeadersInit, number]>([
  ['is retried for a generated key', [silence, reset, unknown], {}, 2],
  ['is retried for a run that has begun', [stalled, plain(404), unknown], { 'idempotency-key': 'k' }, 2],
  ['is not retried if it could end a newer run', [silence, reset, unknown], { 'idempotency-key': 'k' }, 1],
])('a stop outlives its page, and %s', async (_, steps, headers, stops) => {
  const { client, sent, finish } = script(steps, { giveUpMs: Infinity })
  void outcomeOf(client(URL, { ...POST, headers }))
  await pass(0)
  await client.stop()
  await finish()
  expect(sent.slice(1)).toMatchObject(Array(stops).fill({ verb: 'stop', keepalive: true }))
})

test.each(['stop', 'detach'] as const)('an early abort of a Request sends nothing: %s', async (onAbort) => {
  const { client, finish } = script([run()], { onAbort })
  const abort = new AbortController()
  void outcomeOf(client(new Request(URL, POST), { signal: abort.signal }))
  abort.abort()
  await passWithTurns(0)
  expect(await finish()).toEqual([])
})

test.each<[string, (size: number) => BodyInit]>([
  ['string', (size) => 'x'.repeat(size)],
  ['buffer', (size) => new Uint8Array(size)],
  ['blob', (size) => new Blob([new Uint8Array(size)])],
  ['form', (size) => new URLSearchParams({ one: 'x', two: 'x'.repeat(size - 1) })],
])('stop() waits for the headers of an unknown URL only if a %s has at most 64 KiB', async (_, bodyOf) => {
  const options = { assumeResumable: false, onAbort: 'detach' } as const
  for (const size of [65_536, 65_537]) {
    const { client, sent } = script([slow(1000, stalled), unknown], options)
    const abort = new AbortController()
    void outcomeOf(client(URL, { method: 'POST', body: bodyOf(size), signal: abort.signal }))
    abort.abort()
    const verbs = client.stop().then(() => sent.map(({ verb }) => verb))
    await pass(1000)
    expect([await verbs, vi.getTimerCount()]).toEqual([size > 65_536 ? ['start'] : ['start', 'stop'], 0])
  }
})

test('stop() disconnects at once from a URL that is known to be foreign', async () => {
  const { client, sent } = script([plain(200), silence])
  await client(URL, POST)
  void outcomeOf(client(URL, POST))
  void client.stop()
  await pass(0)
  expect([sent[1]?.signal?.aborted, vi.getTimerCount()]).toEqual([true, 0])
})

test.each(['stop', 'probe'])('a resume that arrives together with a %s is closed', async (rival) => {
  for (let delay = 0; delay < 30; delay++) {
    let onPing = () => {}
    const resume: Step = async (mark) => {
      if (rival === 'stop') void hops(delay).then(client.stop)
      else await new Promise<void>((resolve) => (onPing = resolve)).then(() => hops(delay))
      return partial(mark)
    }
    const ping: Step = (mark) => Promise.resolve(onPing()).then(() => unknown(mark))
    const { client, sent, finish } = script([stalled, resume, unknown], { ping })
    void outcomeOf(client(URL, POST))
    await finish()
    expect(sent[1]?.signal?.aborted).toBe(true)
  }
})

test.each<[string, Step[], string]>([
  ['POST', [reset, plain(502), plain(405), partial, run()], 'GET GET GET POST POST'],
  ['POST', [plain(408), plain(429), run()], 'GET GET GET'],
  ['POST', [plain(401)], 'GET'],
  ['POST', [plain(403)], 'GET'],
  ['GET', [plain(405)], 'GET'],
])('a redirected %s resumes with the method of its route (%#)', async (method, steps, methods) => {
  const { client, sent, finish } = script([redirected(partial), ...steps])
  void outcomeOf(client(URL, { method }))
  await finish()
  expect(sent.map(({ method }) => method).join(' ')).toBe(`${method} ${methods}`)
})

test.each([URL, '/relative'])('after a redirect, Authorization needs the same origin: %s', async (url) => {
  const { client, sent } = script([redirected(partial), run()])
  const init = { credentials: 'include', headers: { authorization: 'token' } } as const
  await outcomeOf(url === URL ? client(new Request(url, init)) : client(url, init))
  expect(sent[1]?.credentials).toBe('include')
  expect(new Headers(sent[1]?.headers).has('authorization')).toBe(url === URL)
})

test('a page that wakes honors Retry-After, and keeps no listener of a finished call', async () => {
  const page = Object.assign(new EventTarget(), { visibilityState: 'visible' })
  vi.stubGlobal('document', page)
  const { client, sent, finish } = script([partial, plain(503, { 'retry-after': '60' }), run()])
  void outcomeOf(client(URL, POST))
  await pass(30_000)
  page.dispatchEvent(new Event('visibilitychange'))
  await pass(1000)
  expect(sent).toHaveLength(2)
  await finish()
  expect(getEventListeners(page, 'visibilitychange')).toEqual([])
})

test('a call works without weak references, and with a Response that cannot stream', async () => {
  vi.stubGlobal('FinalizationRegistry', undefined)
  class Streamless extends Response {
    constructor(body: BodyInit, init: ResponseInit) {
      super(body instanceof ReadableStream ? null : body, init)
    }
  }
  vi.stubGlobal('Response', Streamless)
  const json: Step = (mark) => new Response(`"text"\0${mark}`, { headers: { 'resumable-run': 'run1' } })
  const { client, finish } = script([json, partial, unknown])
  const response = await client(URL, POST)
  expect(await (await response.clone().blob()).text()).toBe('"text"')
  expect((await response.clone().body?.getReader().read())?.value).toHaveLength(6)
  expect([response.bodyUsed, await response.json(), response.bodyUsed]).toEqual([false, 'text', true])
  await client(URL, POST)
  await client.stop()
  expect(await finish()).toEqual(['start', 'start', 'stop'])
})
