import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { type ResumableOptions, resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { codeOf, type HandlerCall, scripted, textReader } from '../../support/fetch/answers.ts'
import { fetchWire, type RequestFate } from '../../support/fetch/wire.ts'
import { collect } from '../../support/garbage.ts'
import { until } from '../../support/until.ts'

const URL = 'http://host/chat'
const POST = { method: 'POST', body: 'question' }

function scene(options?: ResumableOptions) {
  const { calls, handler } = scripted()
  const fates: RequestFate[] = []
  const wrapped = resumable(handler, options)
  const wire = fetchWire(
    (request) => (request.method === 'GET' ? wrapped.replay(request, 'chat') : wrapped(request)),
    () => fates.shift() ?? {},
  )
  const client = resumingFetch({ fetch: wire.fetch })
  return { calls, fates, wrapped, client, requests: wire.requests }
}

const isStopped = (call: HandlerCall | undefined) => call?.request.signal.aborted && call.isCancelled

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
})
afterEach(() => {
  vi.useRealTimers()
})

describe('a stop that does not arrive', () => {
  test.each<RequestFate>([{ loses: 'request' }, { gatewayStatus: 502 }])(
    'is repeated until it does: %j',
    async (fate) => {
      const { calls, client, fates, requests } = scene()
      const reader = textReader(await client(URL, POST))
      fates.push(fate, fate, fate)
      await reader.cancel()
      await vi.advanceTimersByTimeAsync(60_000)
      expect(isStopped(calls[0])).toBe(true)
      expect(requests).toHaveLength(5)
    },
  )

  test('is given up after two minutes', async () => {
    const { client, fates, requests } = scene()
    const reader = textReader(await client(URL, POST))
    fates.push(...Array<RequestFate>(1000).fill({ loses: 'request' }))
    await reader.cancel()
    await vi.advanceTimersByTimeAsync(100_000)
    const earlier = requests.length
    await vi.advanceTimersByTimeAsync(20_000)
    const count = requests.length
    expect(count).toBeGreaterThan(earlier)
    await vi.advanceTimersByTimeAsync(120_000)
    expect(requests).toHaveLength(count)
  })
})

describe('a run is stopped', () => {
  test('by an abort, also while nobody reads', async () => {
    const { calls, client } = scene()
    const abort = new AbortController()
    const reader = textReader(await client(URL, { ...POST, signal: abort.signal }))
    calls[0]?.write('half')
    await reader.next()
    abort.abort(new Error('enough'))
    await expect(reader.next()).rejects.toThrow('enough')
    await until(() => isStopped(calls[0]) === true)
  })

  test('by cancel() of the body', async () => {
    const { calls, client } = scene()
    const reader = textReader(await client(URL, POST))
    calls[0]?.write('half')
    await reader.next()
    await reader.cancel()
    await until(() => isStopped(calls[0]) === true)
  })

  test('for a handler that has kept nothing of its request but the signal', async () => {
    const signals: AbortSignal[] = []
    const wrapped = resumable(({ signal }) => {
      signals.push(signal)
      return new Response(new ReadableStream())
    })
    const response = await resumingFetch({ fetch: fetchWire(wrapped).fetch })(URL, POST)
    await collect()
    await response.body?.cancel()
    await until(() => signals[0]?.aborted === true)
  })

  test('before its head is there', async () => {
    const signals: AbortSignal[] = []
    const wrapped = resumable(({ signal }) => {
      signals.push(signal)
      return new Promise<Response>(() => {})
    })
    const abort = new AbortController()
    const answer = resumingFetch({ fetch: fetchWire(wrapped).fetch, assumeResumable: true })(URL, {
      ...POST,
      signal: abort.signal,
    })
    await until(() => signals.length === 1)
    abort.abort()
    await expect(answer).rejects.toThrow('aborted')
    await until(() => signals[0]?.aborted === true)
  })

  test('and says so to a caller whose handler fails for that', async () => {
    const handler = vi.fn(
      ({ signal }: Request) =>
        new Promise<Response>((_, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
    )
    const wrapped = resumable(handler)
    const headers = { 'idempotency-key': 'k' }
    const answer = wrapped(new Request(URL, { ...POST, headers }))
    await until(() => handler.mock.calls.length > 0)
    const stop = { ...headers, 'resumable-run': 'stop 0123456789abcdef' }
    await wrapped(new Request(URL, { method: 'POST', headers: stop }))
    expect(await (await answer).json()).toEqual({ code: 'run_stopped' })
  })

  test('by a stop that overtakes its request', async () => {
    const { calls, wrapped } = scene()
    const headers = { 'idempotency-key': 'k' }
    const stop = { ...headers, 'resumable-run': 'stop 0123456789abcdef' }
    expect((await wrapped(new Request(URL, { method: 'POST', headers: stop }))).status).toBe(404)
    const late = await wrapped(new Request(URL, { ...POST, headers }))
    expect([late.status, await late.json()]).toEqual([410, { code: 'run_stopped' }])
    expect(calls).toEqual([])
  })

  test('and tells those who read it elsewhere', async () => {
    const { calls, client, wrapped } = scene({ ownerOf: () => 'ann', nameOf: () => 'chat' })
    const own = textReader(await client(URL, POST))
    const other = textReader(await client(URL))
    calls[0]?.write('half')
    await Promise.all([own.next(), other.next()])
    expect((await wrapped.stop(new Request(URL), 'chat')).status).toBe(204)
    expect(await codeOf(other.next())).toBe('run_stopped')
    expect(await codeOf(own.next())).toBe('run_stopped')
  })
})

describe('a run goes on', () => {
  test('when a connection breaks', async () => {
    const { calls, client, fates } = scene()
    fates.push({ cutAt: 4 })
    const reader = textReader(await client(URL, POST))
    calls[0]?.write('half')
    expect(await reader.next()).toBe('half')
    const next = reader.next()
    calls[0]?.write(' more')
    expect(await next).toBe(' more')
    expect(isStopped(calls[0])).toBe(false)
  })

  test.each(['data: [DONE]\n\n', 'data:[DONE]\r\n\r\n'])('after a complete %j', async (last) => {
    const { calls, client, requests } = scene()
    const reader = textReader(await client(URL, POST))
    calls[0]?.write(`data: 1\n\n${last}`)
    await reader.next()
    await reader.cancel()
    await vi.advanceTimersByTimeAsync(1000)
    expect([isStopped(calls[0]), requests.length]).toEqual([false, 1])
  })

  test('where the same client reads it again in the same moment, and ends where it does not', async () => {
    const { calls, client } = scene({ ownerOf: () => 'ann', nameOf: () => 'chat' })
    await client(URL, POST)
    const first = new AbortController()
    const again = new AbortController()
    await client(URL, { signal: first.signal })
    first.abort()
    const reader = textReader(await client(URL, { signal: again.signal }))
    await vi.advanceTimersByTimeAsync(1000)
    calls[0]?.write('on')
    expect(await reader.next()).toBe('on')
    again.abort()
    await vi.advanceTimersByTimeAsync(1000)
    await until(() => isStopped(calls[0]) === true)
  })
})

test('an abort before the call, or before its body was read, rejects and sends no stop', async () => {
  const { client, requests } = scene()
  await expect(client(URL, { ...POST, signal: AbortSignal.abort() })).rejects.toThrow('aborted')
  const abort = new AbortController()
  const answer = client(new Request(URL, { ...POST, signal: abort.signal }))
  abort.abort()
  await expect(answer).rejects.toThrow('aborted')
  await vi.advanceTimersByTimeAsync(1000)
  expect(requests.length).toBeLessThan(2)
})

test('a server that is not ours is sent no stop', async () => {
  const requests: unknown[] = []
  const client = resumingFetch({
    fetch: async (input) => {
      requests.push(input)
      return new Response('plain')
    },
  })
  await (await client(URL, POST)).body?.cancel()
  expect(requests).toEqual([URL])
})
