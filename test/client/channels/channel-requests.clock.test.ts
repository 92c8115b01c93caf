import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { type ConnectChannelsOptions, connectBus, connectChannels } from '../../../src/client/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { pass } from '../../support/clock.ts'
import { ChannelSite, Recording } from '../../support/http/channels.ts'
import { ENDPOINT, Script } from '../scripted.ts'

let site: ChannelSite
beforeEach(() => {
  vi.useFakeTimers()
  site = new ChannelSite()
})
afterEach(() => {
  vi.useRealTimers()
  vi.unstubAllGlobals()
})

describe('a list of channels in a POST', () => {
  /** Reads two channels, one after the other. Returns the content types that were sent, and the outcomes. */
  async function follow(refuse: (type: string) => Response | undefined) {
    const types: string[] = []
    const serve = faultyFetch(site.handle)
    const fetch = async (url: string, init: RequestInit) => {
      const type = `${new Headers(init.headers).get('content-type')}`.replace(/;.*/, '')
      types.push(type)
      return refuse(type) ?? serve(url, init)
    }
    const events = connectChannels('http://api.test/', { method: 'POST', fetch })
    const readers = []
    for (const name of ['a', 'b']) {
      site.say(name)
      readers.push(new Recording(connectBus(events.channel(name), { lastEventId: 0 })))
      await pass(100)
    }
    return { types, outcomes: readers.map(({ outcome, data }) => outcome ?? data[0]) }
  }
  const forbidden = () => new Response('Cross-site POST form submissions are forbidden', { status: 403 })
  const afterFallback = {
    types: ['text/plain', 'application/json', 'application/json'],
    outcomes: ['a', 'b'],
  }

  test('is sent as text, which needs no preflight', async () => {
    expect(await follow(() => undefined)).toEqual({
      types: ['text/plain', 'text/plain'],
      outcomes: ['a', 'b'],
    })
  })

  test('is sent as JSON once a CSRF check has refused text', async () => {
    expect(await follow((type) => (type === 'text/plain' ? forbidden() : undefined))).toEqual(afterFallback)
  })

  test('is sent as JSON if the browser hides that refusal from a page of another origin', async () => {
    vi.stubGlobal('location', new URL('http://app.test/'))
    const refuse = (type: string) => {
      if (type === 'text/plain') throw new TypeError('Failed to fetch')
      return undefined
    }
    expect(await follow(refuse)).toEqual(afterFallback)
    const preflight = await site.handle(new Request('http://api.test/', { method: 'OPTIONS' }))
    expect(preflight.headers.get('access-control-allow-headers')).toContain('content-type')
  })

  test('fails if both are refused', async () => {
    expect((await follow(forbidden)).outcomes).toMatchObject([{ status: 403 }, { status: 403 }])
  })
})

test("a channel inherits `maxBufferSize`, and may raise it above the connection's", async () => {
  site.say('a', 'x'.repeat(5000))
  const events = site.connect({ maxBufferSize: 1000 })
  const readers = [undefined, 10_000].map(
    (maxBufferSize) => new Recording(connectBus(events.channel('a'), { lastEventId: 0, maxBufferSize })),
  )
  await pass(0)
  expect(readers.map(({ shown }) => shown[0])).toEqual(['state_resync_required', 1])
})

test("a channel that was alone on its connection waits for the server's `retryMs`", async () => {
  site.options = { retryMs: 20_000 }
  site.resolve = () => Promise.reject(new Error('down'))
  const onRetry = vi.fn()
  connectBus(site.connect().channel('a'), { onRetry })
  await pass(0)
  expect(onRetry.mock.calls[0]?.[0].delayMs).toBeGreaterThanOrEqual(20_000)
})

describe('the request of a channel', () => {
  async function request(options: ConnectChannelsOptions, url = ENDPOINT) {
    const server = new Script()
    const events = connectChannels(url, { fetch: server.fetch, ...options })
    onTestFinished(events.close)
    connectBus(events.channel('a'))
    await pass(0)
    const types = () => server.requests.map(({ headers }) => headers.get('content-type')?.split(';')[0])
    return { server, events, types }
  }

  test.each([
    [4096, 'GET'],
    [4097, 'POST'],
  ])('with a URL of %i characters is a %s', async (length, method) => {
    const query = `?${new URLSearchParams({ channels: '[["a",""]]' })}`
    const { server } = await request({}, ENDPOINT.padEnd(length - query.length, 'x'))
    expect(server.last.method).toBe(method)
  })

  test('releases the body of a 403 before it tries JSON', async () => {
    const { server } = await request({ method: 'POST' })
    const refused = server.last.answer('forbidden', { status: 403 })
    await pass(0)
    expect([refused.cancelled, server.requests.length]).toEqual([true, 2])
  })

  test.each([null, {}])('tries JSON after a 403 with the body %j', async (body) => {
    const fetch = vi.fn(async () => ({ status: 403, headers: new Headers(), body }) as Response)
    await request({ method: 'POST', fetch })
    expect(fetch).toHaveBeenCalledTimes(2)
  })

  test('keeps no content type that has not worked', async () => {
    const { server, types } = await request({ method: 'POST' })
    await server.refuse(500)
    await server.untilNext()
    await server.refuse(403)
    await server.refuse(500)
    await server.untilNext()
    expect(types()).toEqual(['text/plain', 'text/plain', 'application/json', 'text/plain'])
  })

  test('does not try JSON after a network error within one origin', async () => {
    const { server, types } = await request({ method: 'POST' })
    server.last.fail()
    await pass(0)
    expect(types()).toEqual(['text/plain'])
  })

  test('does not try JSON after it was aborted', async () => {
    vi.stubGlobal('location', new URL('http://app.test/'))
    const { server, events, types } = await request({ method: 'POST' })
    events.close()
    server.last.fail()
    await pass(0)
    expect(types()).toEqual(['text/plain'])
  })

  test('asks another origin for a poll without a preflight', async () => {
    vi.stubGlobal('location', new URL('http://app.test/'))
    vi.stubGlobal('navigator', { onLine: true })
    const { server } = await request({ longPolling: true })
    expect([server.pollMs, ...server.last.headers.keys()]).toEqual([250, 'accept'])
  })
})
