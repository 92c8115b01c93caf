import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { scripted, textReader } from '../../support/fetch/answers.ts'
import { fetchWire, type RequestFate } from '../../support/fetch/wire.ts'

const URL = 'http://host/answer'

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
})
afterEach(() => {
  vi.unstubAllGlobals()
  vi.useRealTimers()
})

function scene(first: RequestFate = {}) {
  const { calls, handler } = scripted()
  let fate = first
  const wrapped = resumable(handler)
  let answers = 0
  const answer = async (request: Request) => {
    const response = await wrapped(request)
    answers++
    return response
  }
  const { fetch, requests } = fetchWire(answer, () => fate)
  const client = resumingFetch({ fetch })
  return {
    calls,
    requests,
    /** Settles when the client has so many answers. The server takes real time, which the timers do not see. */
    async answered(count: number) {
      while (answers < count) await new Promise(setImmediate)
      for (let turn = 0; turn < 10; turn++) await new Promise(setImmediate)
    },
    ask: async () => textReader(await client(URL, { method: 'POST' })),
    from(next: RequestFate) {
      fate = next
    },
  }
}

test('a connection that brings nothing for 15 seconds is replaced', async () => {
  const { calls, requests, ask, from } = scene({ cutAt: 3, stalls: true })
  const reader = await ask()
  calls[0]?.write('one')
  expect(await reader.next()).toBe('one')
  const next = reader.next()
  calls[0]?.write(' two')
  from({})
  await vi.advanceTimersByTimeAsync(14_999)
  expect(requests).toHaveLength(1)
  await vi.advanceTimersByTimeAsync(1)
  expect(await next).toBe(' two')
  expect(requests).toHaveLength(2)
})

test.each([
  ['', {}, 15_000],
  [', also if a gateway cuts each connection after ten seconds', { cutAfterMs: 10_000 }, 10_000],
])('a handler that says nothing for ten minutes is waited for%s', async (_, fate, connectionMs) => {
  const { calls, answered, ask } = scene(fate)
  const reader = await ask()
  calls[0]?.write('one')
  await reader.next()
  const next = reader.next()
  for (let count = 1; count <= 600_000 / connectionMs; count++) {
    await vi.advanceTimersByTimeAsync(connectionMs)
    await answered(count + 1)
  }
  calls[0]?.write(' two')
  expect(await next).toBe(' two')
})

test('a path that stays dead fails with its own error after two minutes', async () => {
  const { calls, requests, ask, from } = scene({ cutAt: 3 })
  const reader = await ask()
  calls[0]?.write('one')
  await reader.next()
  from({ loses: 'request' })
  const onFailure = vi.fn()
  reader.next().catch((error) => onFailure(error.message))
  await vi.advanceTimersByTimeAsync(110_000)
  expect(onFailure).not.toHaveBeenCalled()
  await vi.advanceTimersByTimeAsync(20_000)
  expect(onFailure).toHaveBeenCalledWith('fetch failed')
  expect(requests.length).toBeLessThan(60)
})

test('the time in which a device slept does not count: when it wakes, its network may take a moment', async () => {
  const { calls, ask, from } = scene({ cutAt: 3 })
  const reader = await ask()
  calls[0]?.write('one')
  await reader.next()
  from({ loses: 'request' })
  const next = reader.next()
  next.catch(() => {})
  await vi.advanceTimersByTimeAsync(1000)
  vi.setSystemTime(Date.now() + 3_600_000)
  await vi.advanceTimersByTimeAsync(5000)
  from({})
  calls[0]?.write(' two')
  await vi.advanceTimersByTimeAsync(5000)
  expect(await next).toBe(' two')
})

test.each(['online', 'visibilitychange'])('a page reads on over a new connection on %s', async (event) => {
  const page = new EventTarget()
  vi.stubGlobal('document', Object.assign(page, { visibilityState: 'visible' }))
  vi.stubGlobal('removeEventListener', page.removeEventListener.bind(page))
  vi.stubGlobal('addEventListener', page.addEventListener.bind(page))
  const { calls, requests, ask, from } = scene()
  const reader = await ask()
  calls[0]?.write('one')
  await reader.next()
  const next = reader.next()
  // Switching tabs leaves a healthy connection alone. Then the device sleeps.
  page.dispatchEvent(new Event('visibilitychange'))
  await vi.advanceTimersByTimeAsync(1000)
  expect(requests).toHaveLength(1)
  if (event === 'visibilitychange') vi.setSystemTime(Date.now() + 60_000)
  page.dispatchEvent(new Event(event))
  calls[0]?.write(' two')
  expect(await next).toBe(' two')
  expect(requests).toHaveLength(2)

  // The path is gone for so long that the next attempt is seconds away.
  const last = reader.next()
  from({ loses: 'request' })
  page.dispatchEvent(new Event(event))
  await vi.advanceTimersByTimeAsync(20_000)
  from({})
  calls[0]?.write(' three')
  requests.length = 1
  page.dispatchEvent(new Event(event))
  expect(await last).toBe(' three')
  expect(requests).toHaveLength(2)

  calls[0]?.end()
  expect(await reader.next()).toBe(undefined)
  page.dispatchEvent(new Event(event))
  expect(requests).toHaveLength(2)
})
