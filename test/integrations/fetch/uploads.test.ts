import { expect, test, vi } from 'vitest'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { scripted } from '../../support/fetch/answers.ts'
import { command, keyed, outcome } from '../../support/fetch/requests.ts'
import { streamOf } from '../../support/fetch/wire.ts'
import { until, within } from '../../support/until.ts'

function* endless() {
  for (;;) yield 'x'.repeat(100)
}

test('a body above maxRequestBytes is refused without reading it, and leaves its key free', async () => {
  const route = resumable(() => new Response('ok'), { maxRequestBytes: 1000 })
  expect(await outcome(route(keyed({}, streamOf(endless()))))).toBe('413 request_too_large')
  expect(await outcome(route(keyed({ 'content-length': '1001' }, new ReadableStream())))).toBe(
    '413 request_too_large',
  )
  expect(await outcome(route(keyed({}, 'x'.repeat(1000))))).toBe('200 ok')
})

test('a stalled upload gives way to a smaller request when memory is short', async () => {
  const route = resumable(() => new Response('ok'), { maxTotalBytes: 50_000 })
  const stalled = route(
    keyed({}, new ReadableStream({ start: (body) => body.enqueue(new Uint8Array(99_000)) })),
  )
  await new Promise(setImmediate)
  expect(await outcome(route(keyed({}, 'x'.repeat(2000))))).toBe('200 ok')
  expect(await within(outcome(stalled), 'the refusal')).toBe('503 unavailable')
})

test('the bodies of running requests count towards maxTotalBytes', async () => {
  const route = resumable(scripted().handler, { maxTotalBytes: 1_000_000 })
  const isResumable = []
  for (const key of 'abcd') {
    const response = await route(
      keyed({ 'idempotency-key': key, ...command('start') }, new Uint8Array(400_000)),
    )
    isResumable.push(response.headers.has('resumable-run'))
  }
  expect(isResumable).toEqual([true, true, false, false])
})

test('uploads stay bounded after refusals, beside a larger finished one, and in tiny chunks', async () => {
  const handler = vi.fn(() => new Promise<Response>(() => {}))
  handler.mockResolvedValueOnce(new Response(new ReadableStream()))
  const route = resumable(handler, { maxRequestBytes: 25_000, maxTotalBytes: 50_000 })
  const post = (key: string, chunks: string[]) => route(keyed({ 'idempotency-key': key }, streamOf(chunks)))
  await post('running', ['x'.repeat(20_000)])
  for (const key of 'ab') void post(key, ['x'.repeat(25_000)])
  await until(() => handler.mock.calls.length === 3)
  for (const chunks of [['x'.repeat(20_000)], ['x'.repeat(20_000)], Array(1000).fill('x')])
    expect(await within(outcome(post('c', chunks)), 'the refusal')).toBe('503 unavailable')
})
