import { describe, expect, test, vi } from 'vitest'
import { connectBus, connectSse } from '../../../src/client/index.ts'
import { type ResumingFetchOptions, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { fakeBrowser } from '../../support/client/fake-browser.ts'
import { controlText, eventText } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'
import { ENDPOINT, msUntil, Script, scripted, settle, useClockWithoutJitter } from '../scripted.ts'

useClockWithoutJitter()

/** A stream whose healthy connection has just ended, and whose quick retry was sent. */
async function dropped(options = {}) {
  await pass(60_000)
  const found = scripted({ connectTimeoutMs: 0, ...options })
  await found.server.finish(eventText(1))
  await found.server.untilNext()
  return found
}

describe('after a healthy connection', () => {
  test.each([
    [9999, 3000],
    [10_000, 0],
  ])('another that drops %i ms later is retried after %i ms', async (ms, delayMs) => {
    const { server, retries } = await dropped()
    await pass(ms)
    await server.finish(eventText(2))
    expect(retries[1]?.delayMs).toBe(delayMs)
  })

  test.each([
    [502, 29_999, 450],
    [502, 30_000, 3000],
    [404, 0, 450],
    [500, 0, 3000],
  ])('a %i after %i ms is retried after %i ms', async (status, ms, delayMs) => {
    const { server, retries } = await dropped()
    await pass(ms)
    await server.refuse(status)
    expect(retries[1]?.delayMs).toBe(delayMs)
  })

  test('a Retry-After that is no date counts as none', async () => {
    const { server, retries } = await dropped()
    await server.refuse(503, { 'retry-after': 'soon GMT' })
    expect(retries[1]?.delayMs).toBe(450)
  })

  test.each([
    [9999, undefined],
    [10_000, 404],
  ])('a second 404 after %i ms ends the stream with %s', async (ms, status) => {
    const { server, reader } = await dropped()
    await server.refuse(404)
    await pass(ms)
    await server.refuse(404)
    expect((reader.outcome as { status: number } | undefined)?.status).toBe(status)
  })

  test('the grace period for 404 starts over', async () => {
    const { server, reader } = await dropped()
    await server.refuse(404)
    await pass(20_000)
    await server.finish(eventText(2))
    await server.untilNext()
    await server.refuse(404)
    expect(reader.outcome).toBeUndefined()
  })

  test('an eviction after a failure is still retried at once', async () => {
    const { server, retries } = await dropped()
    await server.refuse(500)
    await server.untilNext()
    await server.send(eventText(2), controlText('client_evicted', {}))
    expect(retries[2]).toMatchObject({ attempt: 1, delayMs: 0 })
  })
})

test('a first 502 gets the usual backoff', async () => {
  const { server, retries } = scripted()
  await server.refuse(502)
  expect(retries).toMatchObject([{ delayMs: 3000, error: { message: 'the server responded with 502' } }])
})

test('a retry without a delay still lets other tasks run', async () => {
  const { server } = scripted({ retryMs: 0 })
  server.last.fail()
  await settle()
  expect([server.requests.length, vi.getTimerCount()]).toEqual([1, 1])
})

test('retry: 0 from a server means 1 ms', async () => {
  const { server, retries } = scripted()
  await server.finish('retry: 0\n\n')
  expect(retries).toMatchObject([{ delayMs: 1 }])
})

test('connectTimeoutMs ends with the headers, also if nobody reads', async () => {
  const server = new Script()
  const stream = connectSse(ENDPOINT, { fetch: server.fetch })
  await server.send()
  expect(await server.untilAborted()).toBe(Infinity)
  stream.close()
})

describe('in a browser', () => {
  test('Retry-After holds when the network returns or the page becomes visible', async () => {
    const browser = fakeBrowser()
    const { server } = scripted({ limitConnections: false })
    await server.refuse(429, { 'retry-after': '20' })
    browser.goOnline()
    browser.show()
    expect(await server.untilNext()).toBe(20_000)
  })

  test.each([
    [9999, false],
    [10_000, true],
  ])('a page that becomes visible %i ms after a heartbeat of 8 s reconnects: %s', async (ms, isAborted) => {
    const browser = fakeBrowser()
    const { server } = scripted({ limitConnections: false })
    await pass(5000)
    await server.send(': heartbeat 8000\n\n')
    await pass(ms)
    browser.show()
    expect(server.last.aborted).toBe(isAborted)
  })

  test('a wait that is over leaves no listener', async () => {
    const browser = fakeBrowser()
    const { server, stream } = scripted({ limitConnections: false })
    await server.refuse(500)
    await server.untilNext()
    stream.close()
    expect(browser.listeners()).toBe(0)
  })
})

describe('the silence that ends a connection', () => {
  const PING = 'event: ping\ndata: {}'

  test.each<[string, typeof connectSse | typeof connectBus, number[], string, number]>([
    ['one named heartbeat of a bus', connectBus, [100], ': hb', 19_200],
    ['one heartbeat event of a bus', connectBus, [100], PING, 19_200],
    ['a late first heartbeat of a bus', connectBus, [9000], ': hb', 21_600],
    ['two heartbeats of a bus', connectBus, [100, 1000], ': hb', 19_200],
    ['three heartbeats of a bus', connectBus, [100, 1000, 1000], ': hb', 2400],
    ['one other comment of a bus', connectBus, [100], ': hello', Infinity],
    ['one named heartbeat of another server', connectSse, [100], ': hb', Infinity],
    ['two comments', connectSse, [0, 1000], ':', Infinity],
    ['three comments', connectSse, [0, 2000, 1000], ':', 4800],
    ['comments 50 ms apart', connectSse, [0, 50, 50], ':', 1000],
    ['comments 49 ms apart', connectSse, [0, 49, 49], ':', Infinity],
    ['regular events of another name', connectSse, [0, 1000, 1000], 'event: news\ndata: {}', Infinity],
    ['regular pings with an ID', connectSse, [0, 1000, 1000], `id: 1\n${PING}`, Infinity],
  ])('follows from %s', async (_, connect, gaps, text, ms) => {
    await pass(60_000)
    const server = new Script()
    const stream = connect(ENDPOINT, { fetch: server.fetch })
    for (const _ of [...gaps, 0]) void stream.next()
    await server.send()
    for (const gap of gaps) {
      await pass(gap)
      await server.send(`${text}\n\n`)
    }
    expect(await server.untilAborted()).toBe(ms)
    stream.close()
  })
})

describe('resumingFetch', () => {
  /** A run whose response has just been cut. */
  async function cut(options: ResumingFetchOptions = {}, signal: AbortSignal | null = null) {
    await pass(60_000)
    const server = new Script()
    const state = { hasFailed: false }
    resumingFetch({ fetch: server.fetch as typeof fetch, connectTimeoutMs: 0, ...options })(ENDPOINT, {
      method: 'POST',
      signal,
    })
      .then((response) => response.text())
      .catch(() => {
        state.hasFailed = true
      })
    await settle()
    server.last.answer('a', { headers: { 'resumable-run': 'run1' } })
    await settle()
    server.last.fail()
    await settle()
    /** Fails the last request. Resolves with the time until the next one, or until the call fails. */
    const fail = () => {
      const count = server.requests.length
      server.last.fail()
      return msUntil(() => state.hasFailed || server.requests.length > count)
    }
    return { server, state, fail }
  }

  test('resumes without a timer, which a background tab would throttle', async () => {
    expect((await cut()).server.requests).toHaveLength(2)
  })

  test.each([
    [0, [0]],
    [1000, [0, 200, 400, 400, 0]],
    [601, [0, 200, 400, 1, 0]],
  ])('makes its last attempt when giveUpMs of %i is over', async (giveUpMs, delays) => {
    const { state, fail } = await cut({ giveUpMs })
    for (const delayMs of delays) expect([state.hasFailed, await fail()]).toEqual([false, delayMs])
    expect(state.hasFailed).toBe(true)
  })

  test.each([
    [950, 1000, 50],
    [3_600_000, 30_050, 50],
  ])('counts an attempt of %i ms toward giveUpMs, up to 30 s', async (ms, giveUpMs, delayMs) => {
    const { fail } = await cut({ giveUpMs })
    await fail()
    await pass(ms)
    expect(await fail()).toBe(delayMs)
  })

  test.each([
    [5000, false],
    [4999, true],
  ])('with giveUpMs of %i fails at once on a Retry-After of 5 s: %s', async (giveUpMs, hasFailed) => {
    const { server, state } = await cut({ giveUpMs })
    await server.refuse(503, { 'retry-after': '5' })
    expect(state.hasFailed).toBe(hasFailed)
  })

  test('retries a stop without keeping the process alive, and releases each response', async () => {
    const abort = new AbortController()
    const { server } = await cut({}, abort.signal)
    abort.abort()
    await settle()
    const timers = vi.spyOn(globalThis, 'setTimeout')
    const stop = server.last.answer('down', { status: 500 })
    await settle()
    expect([stop.cancelled, timers.mock.results.map(({ value }) => value.hasRef())]).toEqual([true, [false]])
  })
})
