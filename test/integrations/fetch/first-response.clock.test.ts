import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { type ResumingFetchOptions, resumingFetch } from '../../../src/integrations/fetch/index.ts'

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
})
afterEach(() => {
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
const truncated: Step = () => new Response('')
const silence: Step = () => new Promise(() => {})
const reset: Step = () => Promise.reject(new TypeError('reset'))
const slow =
  (ms: number, step: Step): Step =>
  (mark) =>
    new Promise((resolve) => setTimeout(() => resolve(step(mark)), ms))

/** Responds to each request with the next step, and repeats the last one. A request for another key gets `ping`. */
async function ask(
  steps: Step[],
  {
    body = 'question',
    ping = unknown,
    ...options
  }: ResumingFetchOptions & { body?: unknown; ping?: Step } = {},
) {
  const verbs: string[] = []
  let key: string | null | undefined
  const client = resumingFetch({
    assumeResumable: true,
    ...options,
    async fetch(_, init) {
      const headers = new Headers(init?.headers)
      const [verb = '', mark = ''] = `${headers.get('resumable-run')}`.split(' ')
      key ??= headers.get('idempotency-key')
      if (key !== headers.get('idempotency-key')) return ping(mark)
      return (steps[verbs.push(verb) - 1] ?? (steps.at(-1) as Step))(mark)
    },
  })
  const result = client('http://host/', { method: 'POST', body: body as BodyInit })
    .then(async (response) => `${response.status} ${await response.text()}`)
    .catch((error) => (error.status ? `${error.status} ${error.code}` : `${error.code}: ${error.message}`))
  await vi.advanceTimersByTimeAsync(600_000)
  expect(vi.getTimerCount()).toBe(0)
  return { result: await result, starts: verbs.filter((verb) => verb === 'start').length }
}

test.each<[string, Step[], string, number]>([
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
])('%s', async (_, steps, result, starts) => {
  expect(await ask(steps)).toEqual({ result, starts })
})

test('a server that stays silent is given up', async () => {
  expect(await ask([silence], { ping: silence })).toEqual({
    result: 'connection_timeout: no response within connectTimeoutMs',
    starts: 1,
  })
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
