import { expect, onTestFinished, test, vi } from 'vitest'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { textReader } from '../../support/fetch/answers.ts'
import { command, keyed, outcome } from '../../support/fetch/requests.ts'
import { streamOf } from '../../support/fetch/wire.ts'

test('refused and unknown requests evict neither responses nor names', async () => {
  const route = resumable(
    async (request) => {
      if (!request.headers.has('cookie')) return new Response(null, { status: 401 })
      return new Response((await request.text()) === 'running' ? new ReadableStream() : 'done')
    },
    {
      maxTotalBytes: 40_000,
      ownerOf: (request: Request) => request.headers.get('cookie') ?? 'guest',
      nameOf: (request) => request.text(),
    },
  )
  const ann = (name: string) => keyed({ cookie: 'ann', 'idempotency-key': name }, name)
  await route(ann('running'))
  await outcome(route(ann('finished')))
  for (let key = 0; key < 200; key++) {
    await route(keyed({ 'idempotency-key': `${key}` }, key % 2 ? 'running' : 'x'.repeat(30_000)))
    for (const verb of ['resume', 'stop'])
      await route(keyed({ 'idempotency-key': `${key}`, ...command(verb) }))
  }
  expect(await outcome(route(ann('finished')))).toBe('200 done')
  expect((await route.replay(ann('running'), 'running')).status).toBe(200)
})

async function stalledReader(options: Parameters<typeof resumable>[1]) {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const route = resumable(() => new Response(streamOf(Array(50).fill('x'.repeat(1000)))), options)
  const stalled = textReader(await route(keyed()))
  return { route, stalled, first: await stalled.next() }
}

test('a reader that never reads holds up another one for 15 seconds, and is told what it missed', async () => {
  const { route, stalled } = await stalledReader({ maxBytes: 10_000 })
  const other = (await route(keyed())).text()
  const onRead = vi.fn()
  void other.then(onRead)
  await vi.advanceTimersByTimeAsync(14_999)
  expect(onRead).not.toHaveBeenCalled()
  await vi.advanceTimersByTimeAsync(1)
  expect(await other).toHaveLength(50_000)
  await expect(stalled.next()).rejects.toMatchObject({ code: 'bytes_gone' })
})

test('a reader that never reads does not retain a finished response', async () => {
  const { route } = await stalledReader({ keepMs: 60_000 })
  await vi.advanceTimersByTimeAsync(75_000)
  expect(await outcome(route(keyed()))).toBe('410 bytes_gone')
})

test('a reader that pauses for less than keepMs loses nothing', async () => {
  const { stalled, first } = await stalledReader({ maxBytes: 10_000 })
  await vi.advanceTimersByTimeAsync(200_000)
  let text = ''
  for (let piece = first; piece !== undefined; piece = await stalled.next()) text += piece
  expect(text).toHaveLength(50_000)
})

test('a low maxRequestBytes does not limit concurrency when retained responses fill the total', async () => {
  const text = 'x'.repeat(30_000)
  const route = resumable(() => new Response(text), { maxRequestBytes: 32_000, maxTotalBytes: 1_000_000 })
  const post = (key: string) => outcome(route(keyed({ 'idempotency-key': key }, text)))
  for (let key = 0; key < 40; key++) await post(`${key}`)
  const results = await Promise.all([...'abcdefgh'].map(post))
  expect(results.filter((result) => result !== `200 ${text}`)).toEqual([])
})
