import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { type ResumableOptions, resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { scripted, textReader } from '../../support/fetch/answers.ts'
import { command, keyed, outcome } from '../../support/fetch/requests.ts'
import { fetchWire, streamOf } from '../../support/fetch/wire.ts'
import { expectNoLeftovers } from '../../support/leftovers.ts'

const URL = 'http://host/answer'

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
})
afterEach(() => {
  vi.useRealTimers()
})

/** A handler whose body has so many pieces of 100 bytes, and that counts what was taken of each. */
function pieces(count: number, options: ResumableOptions) {
  const taken: number[] = []
  const signals: AbortSignal[] = []
  const wrapped = resumable((request) => {
    const index = taken.push(0) - 1
    signals.push(request.signal)
    const body = new ReadableStream(
      {
        pull(controller) {
          if (taken[index] === count) return controller.close()
          taken[index] = (taken[index] as number) + 1
          controller.enqueue(new TextEncoder().encode(`${taken[index]}`.padEnd(100, '.')))
        },
      },
      { highWaterMark: 0 },
    )
    return new Response(body)
  }, options)
  const ask = (key = 'k', headers: Record<string, string> = {}) =>
    wrapped(new Request(URL, { method: 'POST', headers: { 'idempotency-key': key, ...headers } }))
  return { taken, signals, wrapped, ask }
}

/** Settles when nothing more happens by itself. */
async function quiet(): Promise<void> {
  for (let turn = 0; turn < 50; turn++) await new Promise(setImmediate)
}

describe('maxBytes', () => {
  test('is how far a handler goes without a reader, who then gets all', async () => {
    const { taken, ask } = pieces(50, { maxBytes: 1000 })
    const response = await ask()
    await quiet()
    expect(taken).toEqual([10])
    expect(await response.text()).toHaveLength(5000)
  })

  test('is how far it goes ahead of the slowest reader, who loses nothing', async () => {
    const { taken, ask } = pieces(50, { maxBytes: 1000 })
    const slow = textReader(await ask())
    const first = await slow.next()
    const fast = (await ask()).text()
    await quiet()
    let text = first ?? ''
    expect(taken).toEqual([text.length / 100 + 10])
    for (let piece = await slow.next(); piece !== undefined; piece = await slow.next()) text += piece
    expect(text).toHaveLength(5000)
    expect(await fast).toBe(text)
  })

  test('is not used up by a dead connection whose client reads on over another one', async () => {
    const { ask } = pieces(50, { maxBytes: 1000 })
    const mark = '0123456789abcdef'
    const first = await textReader(await ask('k', { 'resumable-run': `start ${mark}` })).next()
    const offset = first?.length ?? 0
    const headers = { 'resumable-run': `resume ${mark}`, range: `bytes=${offset}-` }
    const rest = await (await ask('k', headers)).text()
    expect(rest.replaceAll(`\0${mark}`, '')).toHaveLength(5000 - offset)
  })

  test('is exceeded by a single larger chunk, which arrives whole', async () => {
    const wrapped = resumable(() => new Response('x'.repeat(300_000)), { maxBytes: 10 })
    const { fetch } = fetchWire(wrapped)
    const response = await resumingFetch({ fetch })(URL, { method: 'POST' })
    await quiet()
    expect(await response.text()).toHaveLength(300_000)
  })

  test('counts from where the last reader left, and half of it is retained before that', async () => {
    const { taken, ask } = pieces(3000, { maxBytes: 100_000 })
    const reader = textReader(await ask())
    let offset = 0
    while (offset < 120_000) offset += (await reader.next())?.length ?? NaN
    const ahead = textReader(await ask('k', { range: `bytes=${offset}-` }))
    await ahead.next()
    for (const leaving of [ahead, reader]) await leaving.cancel()
    await quiet()
    expect(taken).toEqual([offset / 100 + 1000])
    expect((await ask('k', { range: `bytes=${offset - 50_000}-` })).status).toBe(206)
  })

  test('leaves behind what every reader has taken', async () => {
    const { ask } = pieces(50, { maxBytes: 1000 })
    await (await ask()).text()
    const late = await ask('k', { range: 'bytes=0-' })
    expect([late.status, await late.json()]).toEqual([410, { code: 'bytes_gone' }])
    expect(await (await ask('k', { range: 'bytes=4900-' })).text()).toHaveLength(100)
  })
})

test('answers whose sources are always ready leave the event loop its turns, however many they are', async () => {
  const { taken, ask } = pieces(2000, {})
  for (let key = 0; key < 50; key++) await ask(`${key}`)
  const written = () => taken.reduce((sum, count) => sum + count, 0)
  let most = 0
  for (let before = written(); before < 50 * 2000;) {
    await new Promise(setImmediate)
    const now = written()
    most = Math.max(most, now - before)
    before = now
  }
  expect(most).toBeLessThan(2000)
})

test('every answer that waits for a turn gets one, and the event loop then rests', async () => {
  const { taken, ask } = pieces(150, {})
  await Promise.all([...'abcdef'].map((key) => ask(key)))
  await expect.poll(() => taken).toEqual(Array(6).fill(150))
  await expect.poll(() => process.getActiveResourcesInfo()).not.toContain('Immediate')
})

describe('keepMs', () => {
  test('is how long a full answer waits for a reader, and is then stopped', async () => {
    const { signals, ask } = pieces(50, { maxBytes: 1000, keepMs: 5000 })
    await ask()
    await quiet()
    await vi.advanceTimersByTimeAsync(4999)
    expect(signals[0]?.aborted).toBe(false)
    await vi.advanceTimersByTimeAsync(1)
    expect(signals[0]?.aborted).toBe(true)
  })

  test('starts again when a reader takes bytes, but not when it only connects', async () => {
    const { calls, handler } = scripted()
    const route = resumable(handler, { maxBytes: 1000, keepMs: 5000 })
    await route(keyed())
    calls[0]?.write('x'.repeat(200_000))
    for (const headers of [{}, { ...command('resume'), range: 'bytes=65536-' }]) {
      await vi.advanceTimersByTimeAsync(4000)
      const reader = textReader(await route(keyed(headers)))
      await reader.next()
      await reader.cancel()
    }
    await vi.advanceTimersByTimeAsync(999)
    expect(calls[0]?.request.signal.aborted).toBe(false)
    await vi.advanceTimersByTimeAsync(1)
    expect(calls[0]?.request.signal.aborted).toBe(true)
    await route.drain(Infinity)
  })

  test('ends a full answer also where its log is away at that moment', async () => {
    let isAway = false
    const open = () => {
      const log = new EventBus()
      const publish = log.publish.bind(log)
      log.publish = (input) => {
        if (isAway) throw new Error('the log is away')
        return publish(input)
      }
      return log
    }
    const { signals, ask } = pieces(50, { maxBytes: 1000, keepMs: 5000, open })
    await ask()
    await quiet()
    isAway = true
    await vi.advanceTimersByTimeAsync(5000)
    expect(signals[0]?.aborted).toBe(true)
  })

  test('is how long a finished answer stays, whose key then starts nothing new', async () => {
    const { taken, ask } = pieces(3, { keepMs: 5000 })
    await (await ask()).text()
    await vi.advanceTimersByTimeAsync(4000)
    expect(await (await ask()).text()).toHaveLength(300)
    await vi.advanceTimersByTimeAsync(4000)
    expect(await (await ask()).text()).toHaveLength(300)
    await vi.advanceTimersByTimeAsync(5000)
    expect(await (await ask()).json()).toEqual({ code: 'bytes_gone' })
    expect(await outcome(ask('k', command('resume')))).toBe('410 bytes_gone')
    expect(taken).toEqual([3])
  })
})

describe('maxTotalBytes', () => {
  test('takes the oldest finished answers first', async () => {
    const { ask } = pieces(10, { maxTotalBytes: 12_000 })
    for (const key of ['a', 'b', 'c', 'd']) await (await ask(key)).text()
    expect((await ask('a')).status).toBe(410)
    expect((await ask('d')).status).toBe(200)
  })

  test('bounds what stops for unknown keys leave, of which the last ones still count', async () => {
    const { taken, ask } = pieces(1, { maxTotalBytes: 100_000 })
    for (let key = 0; key < 100; key++) await ask(`${key}`, { 'resumable-run': 'stop 0123456789abcdef' })
    expect((await ask('99')).status).toBe(410)
    expect(taken).toEqual([])
    expect((await ask('0')).status).toBe(200)
  })

  test('leaves no abandoned answer waiting for longer because others come and go', async () => {
    const { signals, ask } = pieces(1000, { maxTotalBytes: 30_000, keepMs: 5000 })
    await ask()
    await quiet()
    for (let key = 0; key < 4; key++) {
      await vi.advanceTimersByTimeAsync(2000)
      await ask(`${key}`, { range: 'bytes=0-' })
      await quiet()
    }
    expect(signals[0]?.aborted).toBe(true)
  })

  test('lets all answers go on that wait, as soon as finished ones can make room', async () => {
    const { taken, ask } = pieces(400, { maxTotalBytes: 150_000 })
    const first = textReader(await ask('first'))
    for (const key of ['second', 'third']) await ask(key)
    await quiet()
    expect(Math.max(...taken)).toBeLessThan(400)
    while ((await first.next()) !== undefined);
    await quiet()
    expect(taken).toEqual([400, 400, 400])
  })

  test.each(['handler', 'reader'])('wakes every waiting run when a %s lets go of memory', async (holder) => {
    const { calls, handler } = scripted()
    const route = resumable(handler, { maxTotalBytes: 300_000 })
    const reader = textReader(await route(keyed({}, holder === 'handler' ? 'x'.repeat(150_000) : '')))
    for (const key of 'abcde') await route(keyed({ 'idempotency-key': key }))
    const [first, ...waiting] = calls
    first?.write('x'.repeat(holder === 'handler' ? 60_000 : 400_000))
    await reader.next()
    if (holder === 'reader') await route(keyed(command('stop')))
    for (const call of waiting) for (const text of 'xyz') call.write(text)
    await quiet()
    const pulls = waiting.map((call) => call.pulls)
    await (holder === 'handler' ? route(keyed(command('stop'))) : reader.cancel())
    await quiet()
    expect(waiting.map((call, index) => call.pulls > (pulls[index] as number))).toEqual(Array(5).fill(true))
  })

  test.each([1e6, 10_000])('holds for one long response, with maxBytes: %i', async (maxBytes) => {
    const { calls, handler } = scripted()
    const route = resumable(handler, { maxTotalBytes: 200_000, maxBytes })
    void (await route(keyed())).text()
    for (let n = 0; n < 50; n++) calls[0]?.write('x'.repeat(10_000))
    await quiet()
    expect((await route(keyed({ range: 'bytes=0-' }))).status).toBe(410)
    calls[0]?.end()
    await quiet()
    await route(keyed({ 'idempotency-key': 'next' }))
    expect((await route(keyed({ range: 'bytes=499000-' }))).status).toBe(206)
  })

  test('lets a run go on when memory is free, although one before it is still at maxBytes', async () => {
    const { calls, handler } = scripted()
    const route = resumable(handler, { maxBytes: 1000, maxTotalBytes: 3 * 16_384 + 50_500 })
    for (const key of ['full', 'waiting']) await route(keyed({ 'idempotency-key': key }))
    await route(keyed({ 'idempotency-key': 'large' }, 'x'.repeat(50_000)))
    const [full, waiting, large] = calls
    full?.write('x'.repeat(1000))
    await quiet()
    waiting?.write('x')
    waiting?.end()
    await quiet()
    large?.end()
    await quiet()
    await vi.advanceTimersByTimeAsync(300_000)
    expect([full?.request.signal.aborted, waiting?.request.signal.aborted]).toEqual([true, false])
  })

  test('evicts no response for a request that can never fit, and no stop for a response', async () => {
    const { wrapped, ask } = pieces(1, { maxTotalBytes: 50_000 })
    await ask('stopped', command('stop'))
    for (const key of 'abcdefgh') await outcome(ask(key))
    for (const key of 'stuvwxyz') await ask(key, command('resume'))
    await outcome(wrapped(keyed({}, 'x'.repeat(50_000))))
    expect([(await ask('h')).status, await outcome(ask('stopped'))]).toEqual([200, '410 run_stopped'])
  })

  test('is the only limit on the number of finished responses', async () => {
    const { ask } = pieces(1, {})
    for (let key = 0; key < 1100; key++) await outcome(ask(`${key}`))
    expect((await ask('0')).status).toBe(200)
  })

  test('counts 16 KiB for an answer under way that has no byte yet, and nothing for earlier ones', async () => {
    const respond = async (request: Request) => new Response((await request.text()) || new ReadableStream())
    const wrapped = resumable(respond, { maxTotalBytes: 9.5 * 16_384 })
    for (const key of 'abc') await outcome(wrapped(keyed({ 'idempotency-key': key }, 'x'.repeat(20_000))))
    let runs = 0
    for (let key = 0; key < 30; key++) {
      const headers = { 'idempotency-key': `${key}`, 'resumable-run': 'start 0123456789abcdef' }
      const answer = await wrapped(new Request(URL, { method: 'POST', headers }))
      if (answer.headers.has('resumable-run')) runs++
    }
    expect(runs).toBe(10)
  })

  test('holds back answers that nobody reads, and lets new ones pass unwrapped', async () => {
    const { taken, signals, wrapped, ask } = pieces(1000, { maxTotalBytes: 50_000 })
    for (let key = 0; key < 30; key++) await ask(`${key}`)
    await quiet()
    const kept = taken.reduce((sum, count) => sum + count * 100, 0)
    expect(kept).toBeLessThan(60_000)

    const connection = new AbortController()
    const request = new Request(URL, {
      method: 'POST',
      headers: { 'idempotency-key': 'last' },
      signal: connection.signal,
    })
    const last = await wrapped(request)
    expect(last.headers.has('resumable-run')).toBe(false)
    connection.abort()
    expect(signals.at(-1)?.aborted).toBe(true)
  })
})

test.each([
  [{ maxBytes: 0 }, RangeError, 'maxBytes'],
  [{ maxTotalBytes: '1' }, TypeError, 'maxTotalBytes'],
  [{ keepMs: -1 }, RangeError, 'keepMs'],
  [{ ownerOf: 'me' }, TypeError, 'ownerOf'],
  [{ open: {} }, TypeError, 'open'],
])('bad options are refused at the door: %j', (options, kind, name) => {
  const wrap = () => resumable(() => new Response(), options as never)
  expect(wrap).toThrow(kind)
  expect(wrap).toThrow(name)
})

test.each([
  [{ fetch: 1 }, TypeError, 'fetch'],
  [{ giveUpMs: '1' }, TypeError, 'giveUpMs'],
  [{ giveUpMs: Number.NaN }, RangeError, 'giveUpMs'],
])('and those of the client: %j', (options, kind, name) => {
  expect(() => resumingFetch(options as never)).toThrow(kind)
  expect(() => resumingFetch(options as never)).toThrow(name)
})

test('a name is not forgotten because others are asked for that were never given', async () => {
  const wrapped = resumable(scripted().handler, { ownerOf: () => 'ann', nameOf: () => 'chat' })
  await wrapped(keyed())
  for (let other = 0; other < 10_000; other++) await wrapped.replay(new Request(URL), `${other}`)
  expect((await wrapped.replay(keyed(), 'chat')).status).toBe(200)
})

test('a route keeps nothing of failed uploads, stops, paused runs and drains', async () => {
  const respond = () => new Response(streamOf(['one', 'two', 'three']))
  const limits = { maxBytes: 1, keepMs: 2000, maxDurationMs: 600_000 }
  const shared = resumable(respond, {
    ...limits,
    open: () => new EventBus(),
    ownerOf: () => 'ann',
    nameOf: () => 'chat',
  })
  const local = resumable(respond, { ...limits, keepMs: 600_000, maxTotalBytes: 8192 })
  async function act(round: number) {
    const key = { 'idempotency-key': `${round}` }
    await shared(keyed(key, new ReadableStream({ pull: (body) => body.error() }))).catch(() => {})
    const reader = textReader(await shared(keyed({ ...key, ...command('start') })))
    await reader.next()
    // The reader stalls, and rejoins.
    await vi.advanceTimersByTimeAsync(2500)
    while (await reader.next());
    await local(keyed({ ...key, ...command('stop') }))
    await local.drain(600_000)
  }
  await expectNoLeftovers(act, { settle: () => vi.advanceTimersByTimeAsync(5000) })
}, 60_000)
