import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { connectBus, connectChannels, connectSse, type SseRetry } from '../../../src/client/index.ts'
import { createProjection, createStore, type Snapshot } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { range } from '../../support/bus/frames.ts'
import { pass } from '../../support/clock.ts'
import { ChannelSite, Recording } from '../../support/http/channels.ts'

let site: ChannelSite
beforeEach(() => {
  vi.useFakeTimers()
  site = new ChannelSite()
})
afterEach(() => void vi.useRealTimers())

const counter = { initial: 0, reduce: (count: number) => count + 1 }
const codesOf = (retries: SseRetry[]) => retries.map(({ error }) => (error as { code?: string })?.code)

describe('channels', () => {
  test('share one request, which is sent only once a stream reads one', async () => {
    const events = site.connect()
    const channels = ['a', 'b', 'a'].map(events.channel)
    await pass(1000)
    expect(site.requests).toHaveLength(0)
    const readers = channels.map((channel) => new Recording(connectBus(channel)))
    await pass(0)
    for (const name of ['a', 'b', 'c']) site.say(name)
    await pass(1000)
    expect(readers.map(({ data }) => data)).toEqual([['a'], ['b'], ['a']])
    expect(site.requests).toHaveLength(1)
  })

  test('whose buses close together come back together', async () => {
    const events = site.connect()
    const names = range(1, 20).map(String)
    const readers = names.map((name) => new Recording(connectBus(events.channel(name))))
    await pass(2000)
    for (const name of names) site.rooms.delete(name)
    await pass(10_000)
    for (const name of names) site.say(name)
    await pass(1000)
    expect(readers.map(({ data }) => data.at(-1))).toEqual(names)
    // The first channel that is due connects without waiting for the others.
    expect(site.requests).toHaveLength(3)
  })

  test.each([
    '__proto__',
    'a\n\nevent: channel\ndata: 0\n\n',
    '&channels=[]#',
    '"]',
    ' %2F+',
    '\0',
    '🙂'.repeat(512),
  ])('take any text as a name, and the response does not repeat it: %j', async (name) => {
    async function responseFor(channel: string): Promise<string> {
      const bus = new EventBus({ epoch: 'e' })
      bus.publish({ type: 'said', data: 1 })
      bus.end()
      site.resolve = (asked) => asked === channel && { bus }
      let text = ''
      const fetch = faultyFetch(async (request) => {
        const response = await site.handle(request)
        text = await response.text()
        return new Response(text, response)
      })
      const reader = new Recording(connectBus(site.connect({ fetch }).channel(channel), { lastEventId: 0 }))
      await pass(0)
      expect(reader.data).toEqual([1])
      return text
    }
    expect(await responseFor(name)).toBe(await responseFor('plain'))
  })

  test('join and leave in batches, unnoticed by the others', async () => {
    const events = site.connect()
    const onOpen = vi.fn()
    const onRetry = vi.fn()
    const stayer = new Recording(connectBus(events.channel('a'), { lastEventId: 0, onOpen, onRetry }))
    const bus = site.rooms.get('state')
    const snapshot = createProjection(bus, counter)
    site.resolve = (name) => (name === 'state' ? { bus, snapshot } : { bus: site.rooms.get(name) })
    const store = createStore(events.channel('state'), counter)
    await pass(100)
    const statuses = new Set([store.status])
    store.subscribe(() => statuses.add(store.status))

    const joiners = range(1, 50).map((n) => connectBus(events.channel(`${n}`)))
    site.say('a')
    await pass(100)
    expect(site.requests).toHaveLength(2)
    for (const joiner of joiners) joiner.close()
    site.say('a')
    site.say('state')
    await pass(1000)
    expect(site.requests).toHaveLength(3)
    expect(site.rooms.stats().subscribers).toBe(2)
    expect(stayer.shown).toEqual(['replay_complete', 1, 2])
    expect([onOpen.mock.calls.length, onRetry.mock.calls.length]).toEqual([1, 0])
    expect([store.getSnapshot(), ...statuses]).toEqual([1, 'live'])
  })

  test('that join later complete their replays, each for itself', async () => {
    const events = site.connect()
    new Recording(connectBus(events.channel('first'), { lastEventId: 0 }))
    await pass(100)
    site.say('a')
    const late = new Recording(connectBus(events.channel('a'), { lastEventId: 0 }))
    const store = createStore(events.channel('a'), { ...counter, lastEventId: 0 })
    await pass(100)
    expect([late.shown, store.status]).toEqual([[1, 'replay_complete'], 'live'])
  })

  test('open although others keep joining faster than the resolver responds', async () => {
    site.resolve = (name) => new Promise((resolve) => setTimeout(resolve, 200, { bus: site.rooms.get(name) }))
    site.say('first')
    const events = site.connect()
    const first = new Recording(connectBus(events.channel('first'), { lastEventId: 0 }))
    for (const n of range(1, 20)) {
      connectBus(events.channel(`${n}`))
      await pass(20)
    }
    expect(first.data).toEqual(['first'])
  })

  test('get a slow snapshot although others keep joining and leaving', async () => {
    const snapshot = () =>
      new Promise<Snapshot>((resolve) => setTimeout(resolve, 3000, { data: 7, lastEventId: 0 }))
    site.resolve = (name) => ({ bus: site.rooms.get(name), ...(name === 'slow' && { snapshot }) })
    const events = site.connect()
    const store = createStore(events.channel('slow'), counter)
    for (const n of range(1, 20)) {
      const stream = connectBus(events.channel(`${n}`))
      await pass(500)
      stream.close()
    }
    expect(store.getSnapshot()).toBe(7)
  })

  test('all learn of a disconnect, and resume from their cursors', async () => {
    const connection = new AbortController()
    site.options = { signal: connection.signal }
    const events = site.connect()
    const onRetry = vi.fn()
    const streams = ['a', 'b'].map((name) => connectBus(events.channel(name), { onRetry }))
    const readers = streams.map((stream) => new Recording(stream))
    await pass(2000)
    site.options = {}
    connection.abort()
    site.say('a')
    await vi.waitUntil(() => onRetry.mock.calls.length === 2, { interval: 0, timeout: 30_000 })
    await pass(1000)
    expect(readers.map(({ shown }) => shown)).toEqual([[1, 'replay_complete'], ['replay_complete']])
  })

  test('work with connectSse, and with a lazy store', async () => {
    const bus = site.rooms.get('a')
    site.resolve = () => ({ bus, snapshot: () => ({ data: bus.lastEventId, lastEventId: bus.lastEventId }) })
    const events = site.connect()
    const store = createStore(events.channel('a'), { ...counter, lazy: true })
    site.say('a')
    await pass(100)
    expect(site.requests).toHaveLength(0)
    const unsubscribe = store.subscribe(() => {})
    const block = connectSse(events.channel('a')).next()
    await pass(100)
    expect(store.getSnapshot()).toBe(1)
    expect((await block).value).toMatchObject({ event: 'snapshot', id: `${bus.epoch}:1` })
    unsubscribe()
    await pass(1000)
    expect(bus.subscriberCount).toBe(1)
  })

  test('move a filtered cursor on while another channel is busy', async () => {
    site.resolve = (name) => ({ bus: site.rooms.get(name), filter: () => name === 'busy' })
    const events = site.connect()
    const quiet = connectBus(events.channel('quiet'))
    new Recording(quiet)
    new Recording(connectBus(events.channel('busy')))
    await pass(0)
    site.say('quiet')
    for (const _ of range(1, 10)) {
      site.say('busy')
      await pass(1000)
    }
    expect(quiet.cursor).toBe(`${site.rooms.get('quiet').epoch}:1`)
  })

  test('use a POST for a list that no URL can hold', async () => {
    const events = site.connect()
    const readers = range(1, 1000).map((n) => new Recording(connectBus(events.channel(`room:${n}`))))
    await pass(100)
    site.say('room:1000')
    await pass(100)
    expect(site.requests.map(({ method, url }) => [method, url])).toEqual([
      ['POST', 'http://localhost/events'],
    ])
    expect(readers.at(-1)?.data).toEqual(['room:1000'])
  })
})

describe('one channel alone', () => {
  /** Reads `subject` beside a channel that must stay undisturbed. */
  async function beside(options = {}) {
    const events = site.connect()
    const retries: SseRetry[] = []
    const other = new Recording(connectBus(events.channel('other'), { lastEventId: 0 }))
    const stream = connectBus(events.channel('subject'), {
      onRetry: (retry) => retries.push(retry),
      ...options,
    })
    const expectOtherToWork = async () => {
      site.say('other')
      await pass(0)
      expect(other.shown).toEqual(['replay_complete', 1])
    }
    await pass(0)
    return { stream, retries, expectOtherToWork }
  }
  const resolveSubject = (resolve: () => unknown) => {
    site.resolve = (name) => (name === 'subject' ? resolve() : { bus: site.rooms.get(name) }) as never
  }

  test.each([undefined, null, false])('is refused by %s', async (refusal) => {
    resolveSubject(async () => refusal)
    const { stream, expectOtherToWork } = await beside()
    await expect(stream.next()).rejects.toMatchObject({ code: 'channel_refused', channel: 'subject' })
    await pass(60_000)
    await expectOtherToWork()
    expect(site.requests).toHaveLength(1)
  })

  test('is asked for again on every connection, so access can be revoked', async () => {
    const revoked = new AbortController()
    resolveSubject(
      () => !revoked.signal.aborted && { bus: site.rooms.get('subject'), signal: revoked.signal },
    )
    const { stream, expectOtherToWork } = await beside()
    const reader = new Recording(stream)
    revoked.abort()
    site.say('subject', 'secret')
    await pass(10_000)
    expect(reader.outcome).toMatchObject({ code: 'channel_refused' })
    expect(reader.data).toEqual([])
    await expectOtherToWork()
  })

  test.each([
    ['throws', () => JSON.parse('secret')],
    ['rejects', () => Promise.reject(new Error('secret'))],
    ['hangs', () => new Promise(() => {})],
    ['returns a bus', () => new EventBus()],
    ['returns no bus', () => ({ bus: {} })],
    ['returns an invalid option', () => ({ bus: new EventBus(), maxQueued: -1 })],
  ])('is retried if its resolver %s', async (_, resolve) => {
    const onError = vi.fn()
    site.options = { onError }
    resolveSubject(resolve)
    const { stream, retries, expectOtherToWork } = await beside({ lastEventId: 0 })
    const reader = new Recording(stream)
    await expectOtherToWork()
    await pass(10_000)
    expect(onError).toHaveBeenCalledWith(expect.any(Error), 'subject')
    expect(codesOf(retries)[0]).toBe('channel_failed')
    expect(`${retries[0]?.error}`).not.toContain('secret')
    resolveSubject(() => ({ bus: Promise.resolve(site.rooms.get('subject')) }))
    site.say('subject')
    await pass(30_000)
    expect(reader.data).toEqual(['subject'])
  })

  test('gives up after maxRetries', async () => {
    resolveSubject(() => Promise.reject(new Error('down')))
    const { stream, retries, expectOtherToWork } = await beside({ maxRetries: 2 })
    const reader = new Recording(stream)
    await pass(60_000)
    expect(retries).toHaveLength(2)
    expect(reader.outcome).toMatchObject({ code: 'channel_failed' })
    await expectOtherToWork()
  })

  test('waits for a place on a full bus', async () => {
    const bus = new EventBus({ maxSubscribers: 1 })
    const occupant = bus.subscribe()
    resolveSubject(() => ({ bus }))
    const { stream, retries, expectOtherToWork } = await beside()
    expect(codesOf(retries)).toEqual(['subscriber_limit_exceeded'])
    await occupant.return()
    await pass(10_000)
    expect([stream.readyState, bus.subscriberCount]).toEqual([1, 1])
    await expectOtherToWork()
  })

  test('completes with its bus, also if it was up to date already', async () => {
    const { stream, expectOtherToWork } = await beside()
    const reader = new Recording(stream)
    site.say('subject')
    site.rooms.get('subject').end()
    await pass(1000)
    const late = new Recording(connectBus(site.connect().channel('subject'), { lastEventId: stream.cursor }))
    await pass(1000)
    expect([reader.shown, reader.outcome, late.shown, late.outcome]).toEqual([[1], 'done', [], 'done'])
    expect(site.requests).toHaveLength(2)
    await expectOtherToWork()
  })

  test('is told when its bus was replaced', async () => {
    const { stream, expectOtherToWork } = await beside()
    const reader = new Recording(stream)
    site.rooms.delete('subject')
    await pass(10_000)
    expect(reader.frames[0]).toMatchObject({ type: 'state_resync_required', data: { reason: 'epoch_reset' } })
    await expectOtherToWork()
  })

  test('pauses while it is unread, and loses nothing', async () => {
    const { stream, expectOtherToWork } = await beside()
    for (const _ of range(1, 100)) {
      site.say('subject', 'x'.repeat(100_000))
      await pass(20)
    }
    expect(site.subscribers('subject')).toBe(0)
    await expectOtherToWork()
    const reader = new Recording(stream)
    await pass(10_000)
    expect(reader.shown.filter((id) => typeof id === 'number')).toEqual(range(1, 100))
  })

  test('skips an event beyond its own maxBufferSize', async () => {
    const { stream, expectOtherToWork } = await beside({ maxBufferSize: 100 })
    const reader = new Recording(stream)
    site.say('subject', 'x'.repeat(100))
    site.say('subject')
    await expectOtherToWork()
    expect(reader.shown).toEqual(['state_resync_required', 2])
  })
})

describe('the connection', () => {
  test('fails all streams with the reason of a 4xx, and connects again for later ones', async () => {
    site.options = { maxChannels: 2 }
    const events = site.connect()
    const readers = ['a', 'b', 'c'].map((name) => new Recording(connectBus(events.channel(name))))
    await pass(100)
    for (const { outcome } of readers) {
      expect(outcome).toMatchObject({ status: 400, body: expect.stringContaining('too_many_channels') })
    }
    connectBus(events.channel('a'))
    await pass(100)
    expect(site.subscribers('a')).toBe(1)
  })

  test.each(['close', 'signal'])(
    'ends streams and stores without an error on %s, and leaves no timer',
    async (how) => {
      const abort = new AbortController()
      const events = site.connect({ signal: abort.signal })
      site.resolve = (name) => (name === 'a' ? { bus: site.rooms.get(name) } : new Promise(() => {}))
      const reader = new Recording(connectBus(events.channel('a')))
      const store = createStore(events.channel('b'), counter)
      await pass(100)
      if (how === 'close') events.close()
      else abort.abort()
      const late = new Recording(connectBus(events.channel('a')))
      await pass(0)
      expect([reader.outcome, late.outcome, store.status, store.error]).toEqual([
        'done',
        'done',
        'closed',
        undefined,
      ])
      expect([site.subscribers('a'), vi.getTimerCount()]).toEqual([0, 0])
    },
  )

  test('tells each stream of a retry once, even if its callback opens another', async () => {
    const events = site.connect({ fetch: () => Promise.reject(new TypeError('offline')) })
    const onRetry = vi.fn(() => {
      if (onRetry.mock.calls.length < 100) connectBus(events.channel('a'), { onRetry })
    })
    connectBus(events.channel('a'), { onRetry })
    await pass(100)
    expect(onRetry).toHaveBeenCalledOnce()
  })

  test('fails at once on a route that serves a single bus', async () => {
    const events = site.connect({ fetch: faultyFetch((request) => sseResponse(new EventBus(), request)) })
    await expect(connectBus(events.channel('a')).next()).rejects.toMatchObject({ code: 'no_channels' })
  })

  test('sends fresh headers with each request', async () => {
    let token = 0
    const events = site.connect({ headers: async () => ({ authorization: `${++token}` }) })
    for (const name of ['a', 'b']) {
      connectBus(events.channel(name))
      await pass(100)
    }
    expect(site.requests.map(({ headers }) => headers.get('authorization'))).toEqual(['1', '2'])
  })

  test('is not opened for a store while a server renders the page', () => {
    const channel = connectChannels('/events').channel('a')
    expect(createStore(channel, counter).status).toBe('connecting')
    expect(() => connectBus(channel)).toThrow(/url/)
  })

  test('rejects invalid arguments by name', () => {
    const fetch = faultyFetch(site.handle)
    const { channel } = site.connect()
    for (const name of ['', 'x'.repeat(1025), '\ud800', 7])
      expect(() => channel(name as string)).toThrow(/name/)
    for (const options of [{ method: 'PUT' }, { lastEventId: 0 }, { retryMs: -1 }, { longPolling: 'yes' }]) {
      expect(() => connectChannels('/events', { fetch, ...options } as never)).toThrow(
        Object.keys(options)[0],
      )
    }
    for (const options of [{ headers: {} }, { lastEventId: -1 }, { onEphemeral: true }]) {
      expect(() => connectBus(channel('a'), options as never)).toThrow(Object.keys(options)[0])
    }
  })
})
