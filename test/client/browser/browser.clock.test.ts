import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { connectBus, connectSse, type SseOptions } from '../../../src/client/index.ts'
import { fakeBrowser } from '../../support/client/fake-browser.ts'
import { reading } from '../../support/client/reader.ts'
import { eventText, fakeServer } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'

beforeEach(() => {
  vi.useFakeTimers()
})

afterEach(() => {
  vi.unstubAllGlobals()
  vi.useRealTimers()
})

/** A stream that waits half a minute before its next request. */
async function waiting(options: SseOptions = {}) {
  const found = reading({ retryMs: 30_000, lastEventId: 7, ...options })
  ;(await found.server.latest()).fail()
  await found.server.latest()
  expect(found.server.exchanges.length).toBe(1)
  return found
}

describe('a stream in a browser', () => {
  test.each(['goOnline', 'show'] as const)('connects at once, from its cursor, on %s', async (wake) => {
    const browser = fakeBrowser()
    const { server, stream } = await waiting()
    browser.hide()
    await server.latest()
    expect(server.exchanges.length).toBe(1)
    browser[wake]()
    expect((await server.latest()).lastEventId).toBe('7')
    expect(server.exchanges.length).toBe(2)
    stream.close()
  })

  test('sends one request where several reasons come together', async () => {
    const browser = fakeBrowser()
    const { server, stream } = await waiting()
    browser.goOnline()
    browser.show()
    await server.latest()
    browser.goOnline()
    await server.latest()
    expect(server.exchanges.length).toBe(2)
    stream.close()
  })

  test('does not wait for a request that was sent into a dead network', async () => {
    const browser = fakeBrowser()
    const { server, stream } = reading()
    const first = await server.latest()
    await pass(1000)
    browser.show()
    await server.latest()
    expect([first.aborted, server.exchanges.length]).toEqual([true, 2])
    stream.close()
  })

  test('has a new connection when the network is back: the old one may have died with it', async () => {
    const browser = fakeBrowser()
    const { server, data, stream } = reading()
    const first = (await server.latest()).answer('id: 8\ndata: a\n\n')
    await server.latest()
    browser.goOnline()
    const second = await server.latest()
    second.answer('id: 9\ndata: b\n\n')
    await server.latest()
    expect([first.aborted, second.lastEventId, data]).toEqual([true, '8', ['a', 'b']])
    stream.close()
  })

  test('keeps a healthy connection while its user looks at other pages', async () => {
    const browser = fakeBrowser()
    const { server, stream } = reading()
    const exchange = (await server.latest()).answer(': heartbeat 8000\n\n')
    for (let beats = 0; beats < 3; beats++) {
      await pass(8000)
      browser.hide()
      browser.show()
      exchange.send(': heartbeat\n\n')
      await server.latest()
    }
    expect([exchange.aborted, server.exchanges.length]).toEqual([false, 1])
    stream.close()
  })

  test('looks at the clock when it is woken, since its timers have slept', async () => {
    const browser = fakeBrowser()
    const { server, stream } = reading()
    const first = (await server.latest()).answer(': heartbeat 8000\n\n')
    await server.latest()
    vi.setSystemTime(Date.now() + 3_600_000)
    browser.show()
    await server.latest()
    expect([first.aborted, server.exchanges.length]).toEqual([true, 2])
    stream.close()
  })

  test('never repeats a POST because of a mere suspicion, unless it reads a bus', async () => {
    const browser = fakeBrowser()
    const wake = async (server: ReturnType<typeof fakeServer>) => {
      await pass(5000)
      browser.show()
      browser.goOnline()
      await server.latest()
      return server.exchanges.length
    }
    const pending = reading({ body: 'a question' })
    await pending.server.latest()
    expect(await wake(pending.server)).toBe(1)
    ;(await pending.server.latest()).answer(': heartbeat 8000\n\n')
    expect(await wake(pending.server)).toBe(1)
    pending.stream.close()

    const lost = await waiting({ body: 'a question' })
    expect(await wake(lost.server)).toBe(2)
    lost.stream.close()

    const bus = reading({ body: 'a room' }, connectBus)
    ;(await bus.server.latest()).answer(eventText(1))
    expect(await wake(bus.server)).toBe(2)
    bus.stream.close()
  })

  test('hears of the network in a worker too, which has no document', async () => {
    const browser = fakeBrowser({ isWorker: true })
    const { server, stream } = await waiting()
    browser.goOnline()
    await server.latest()
    expect(server.exchanges.length).toBe(2)
    stream.close()
    expect(browser.listeners()).toBe(0)
  })
})

describe('a stream whose browser goes offline', () => {
  async function cutOffline(options: SseOptions = {}, isWorker = false) {
    const browser = fakeBrowser({ isWorker })
    const found = reading({ retryMs: 100, maxRetryMs: 100, ...options })
    const first = (await found.server.latest()).answer('id: 8\ndata: a\n\n')
    await found.server.latest()
    browser.goOffline()
    await found.server.latest()
    const fail = async (times: number) => {
      for (let failures = 0; failures < times; failures++) {
        ;(await found.server.latest()).fail()
        await pass(200)
      }
    }
    return { ...found, browser, first, fail }
  }

  test.each([false, true])('is no longer open (in a worker: %s)', async (isWorker) => {
    const { first, stream } = await cutOffline({}, isWorker)
    expect([first.aborted, stream.readyState]).toEqual([true, 0])
    stream.close()
  })

  test('continues if it can still reach its server, and then counts its failures', async () => {
    const { server, stream, data, fail } = await cutOffline({ maxRetries: 1 })
    const second = (await server.latest()).answer('id: 9\ndata: b\n\n')
    await server.latest()
    expect([second.lastEventId, stream.readyState, data]).toEqual(['8', 1, ['a', 'b']])
    stream.reconnect()
    await fail(2)
    expect(stream.readyState).toBe(2)
  })

  test.each([0, 2])('keeps its %i retries until the browser is online', async (maxRetries) => {
    const { browser, stream, fail } = await cutOffline({ maxRetries })
    await fail(5)
    browser.goOnline()
    await fail(maxRetries)
    expect(stream.readyState).toBe(0)
    await fail(1)
    expect(stream.readyState).toBe(2)
  })

  test('gives up as usual if it had no connection to lose', async () => {
    const browser = fakeBrowser()
    const { server, stream } = reading({ maxRetries: 0 })
    const request = await server.latest()
    browser.goOffline()
    request.fail()
    await server.latest()
    expect([stream.readyState, server.exchanges.length]).toEqual([2, 1])
  })

  test('does not repeat a stream without IDs', async () => {
    const browser = fakeBrowser()
    const { server, stream } = reading({})
    const first = (await server.latest()).answer('data: a\n\n')
    await server.latest()
    browser.goOffline()
    await server.latest()
    expect([first.aborted, server.exchanges.length]).toEqual([false, 1])
    stream.close()
  })

  test('does not repeat a POST', async () => {
    const { first, server, stream } = await cutOffline({ body: 'a question' })
    expect([first.aborted, server.exchanges.length]).toEqual([false, 1])
    stream.close()
  })
})

describe('no listener is left in a browser', () => {
  const open = (browser: ReturnType<typeof fakeBrowser>, options: SseOptions = {}) => {
    const found = reading(options)
    expect(browser.listeners()).toBe(3)
    return found
  }

  test('after a stream was closed, aborted or left', async () => {
    const browser = fakeBrowser()
    const controller = new AbortController()
    const streams = [open(browser).stream]
    streams[0]?.close()
    open(browser, { signal: controller.signal })
    controller.abort()
    await open(browser).stream.return()
    expect(browser.listeners()).toBe(0)
  })

  test.each([204, 403])('after the server ended it with %d', async (status) => {
    const browser = fakeBrowser()
    const { server, over } = open(browser)
    const exchange = await server.latest()
    if (status === 204) exchange.answer(undefined, { status })
    else exchange.refuse(status)
    await over
    expect(browser.listeners()).toBe(0)
  })

  test('by a stream that never began', () => {
    const browser = fakeBrowser()
    connectSse('http://test/', { fetch: fakeServer().fetch, signal: AbortSignal.abort() })
    expect(() => connectSse('http://test/', { maxBufferSize: 0 })).toThrow(RangeError)
    expect(browser.listeners()).toBe(0)
  })
})

test('outside browsers nothing is listened to', () => {
  const addEventListener = vi.fn()
  vi.stubGlobal('addEventListener', addEventListener)
  connectSse('http://test/', { fetch: fakeServer().fetch }).close()
  expect(addEventListener).not.toHaveBeenCalled()
})
