import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { scripted } from '../../support/fetch/answers.ts'
import { command, keyed } from '../../support/fetch/requests.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] }))
afterEach(() => void vi.useRealTimers())

test('each connection ends within the limit, and the client resumes without a delay', async () => {
  const { calls, handler } = scripted()
  const route = resumable(handler, { maxDurationMs: 1000 })
  const sentAt: number[] = []
  const post = resumingFetch({
    fetch(input, init) {
      sentAt.push(performance.now())
      return route(new Request(input, init))
    },
  })
  const text = (await post('http://host/', { method: 'POST' })).text()
  // A NUL before a handover could be taken for the start of the end mark.
  for (const part of ['one\0', 'two']) {
    calls[0]?.write(part)
    for (let step = 0; step < 500; step++) await vi.advanceTimersByTimeAsync(10)
  }
  calls[0]?.end()
  expect([await text, calls.length]).toEqual(['one\0two', 1])
  const durations = sentAt.slice(1).map((time, n) => time - (sentAt[n] as number))
  expect(durations.length).toBeGreaterThanOrEqual(10)
  expect(durations.filter((ms) => ms < 750 || ms > 1000)).toEqual([])
})

test('a response to another client is not limited', async () => {
  const { calls, handler } = scripted()
  const text = (await resumable(handler, { maxDurationMs: 1000 })(keyed())).text()
  await vi.advanceTimersByTimeAsync(5000)
  calls[0]?.write('late')
  calls[0]?.end()
  expect(await text).toBe('late')
})

test('a body that is not read is over at the limit', async () => {
  const { calls, handler } = scripted()
  const response = await resumable(handler, { maxDurationMs: 1000 })(keyed(command('start')))
  const reader = (response.body as ReadableStream).getReader()
  calls[0]?.write('one')
  await reader.read()
  calls[0]?.write('two')
  await vi.advanceTimersByTimeAsync(1000)
  expect(await reader.read()).toMatchObject({ done: true })
})

test.each([-1, 0.5, '1000'])('a limit of %o is refused', (value) => {
  expect(() => resumable(() => new Response(), { maxDurationMs: value as number })).toThrow('maxDurationMs')
})
