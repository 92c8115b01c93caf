import { beforeEach, describe, expect, test, vi } from 'vitest'
import { connectBus, connectChannels } from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { range } from '../../support/bus/frames.ts'
import { type FakeBrowser, fakeBrowser } from '../../support/client/fake-browser.ts'
import { cursorText, eventText } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'
import { ticks } from '../../support/state/store.ts'
import {
  ENDPOINT,
  msUntil,
  pollText,
  REPLAYED,
  Script,
  scripted,
  settle,
  useClockWithoutJitter,
} from '../scripted.ts'

/** What tabs tell each other. Tabs that run different versions of this package must agree on it. */
interface Claim {
  id: number
  rank: number
  streams: number
  slowPolls: number[]
}

const VISIBLE = 2 ** 48
const IN_FRONT = 2 ** 49

let channels: FakeChannel[]
let claims: Claim[]
let browser: FakeBrowser

class FakeChannel {
  readonly name: string
  isClosed = false
  onmessage = (_: { data: unknown }) => {}

  constructor(name: string) {
    this.name = name
    channels.push(this)
  }

  postMessage(text: string): void {
    claims.push(JSON.parse(text))
  }

  close(): void {
    this.isClosed = true
  }
}

useClockWithoutJitter()
beforeEach(() => {
  channels = []
  claims = []
  browser = fakeBrowser({ url: ENDPOINT })
  vi.stubGlobal('BroadcastChannel', FakeChannel)
})

async function receive(data: unknown): Promise<void> {
  channels.at(-1)?.onmessage({ data })
  await settle()
}

/** A message of another tab, by default one in front that wants all connections. */
const hear = (claim: Partial<Claim> = {}) =>
  receive(JSON.stringify({ id: 1, rank: IN_FRONT, streams: 3, slowPolls: [], ...claim }))

/** Streams whose first requests have got their cursors. */
async function open(count: number, url = ENDPOINT) {
  const streams = range(1, count).map(() => scripted({ idleTimeoutMs: 0, connectTimeoutMs: 0 }, url))
  for (const { server } of streams) {
    if (server.pollMs === undefined) await server.send(cursorText('e1:0'))
    else await server.finish(pollText(cursorText('e1:0')))
  }
  return streams
}

async function openOne() {
  return (await open(1))[0] as ReturnType<typeof scripted>
}

const connected = (streams: { server: Script }[]) =>
  streams.filter(({ server }) => server.pollMs === undefined && !server.last.aborted).length

/** A stream that has lost its connection to another tab, and has just sent its first poll. */
async function polling() {
  const found = await openOne()
  await hear()
  // The other tab is alive.
  const timer = setInterval(hear, 1000)
  found.stream.reconnect()
  await settle()
  return { ...found, stopHearing: () => clearInterval(timer) }
}

describe('a tab', () => {
  test('announces each change of its number of streams, and that it leaves', async () => {
    const rank = VISIBLE + Date.now()
    for (const { stream } of await open(2)) stream.close()
    expect(claims).toEqual([
      { id: 0, rank, streams: 1, slowPolls: [] },
      { id: 0, rank, streams: 2, slowPolls: [] },
      { id: 0, rank, streams: 1, slowPolls: [] },
      { id: 0, rank: 0, streams: 0, slowPolls: [] },
    ])
    expect(channels).toMatchObject([{ name: 'resumable-bus:connections:1:http://test', isClosed: true }])
    expect([browser.listeners(), vi.getTimerCount()]).toEqual([0, 0])
  })

  test('that opens in the background has the lowest rank', async () => {
    browser.hide()
    await open(1)
    expect(claims).toMatchObject([{ rank: 0 }])
  })

  test('ranks by whether it is visible, and then by when it last came to the front', async () => {
    const listen = vi.fn(globalThis.addEventListener)
    vi.stubGlobal('addEventListener', listen)
    const start = Date.now()
    await open(1)
    const focus = listen.mock.calls.find(([type]) => type === 'focus')?.[1] as () => void
    for (const change of [browser.hide, browser.show, () => browser.dispatch('pageshow'), focus]) {
      await pass(100)
      change()
    }
    expect(claims.map(({ rank }) => rank - start)).toEqual([VISIBLE, 0, VISIBLE + 200, VISIBLE + 400])
    expect(channels).toHaveLength(1)
  })

  test.each([
    [[1], 2],
    [[2], 1],
    [[1, 1], 1],
    [[5], 0],
  ])('leaves %j streams to the tabs before it, and keeps %i', async (counts, kept) => {
    const streams = await open(3)
    for (const [id, count] of counts.entries()) await hear({ id: id + 1, streams: count })
    expect(connected(streams.slice(0, kept))).toBe(kept)
    expect(connected(streams)).toBe(kept)
  })

  test.each([
    ['a lower rank', -1, 1, 1],
    ['a higher rank', 1, 0, 0],
    ['the same rank and a lower ID', 0, 0, 1],
    ['the same rank and a higher ID', 0, 1, 0],
  ])('compares itself to a tab with %s', async (_, rankOffset, id, kept) => {
    vi.spyOn(Math, 'random').mockReturnValue(0.5)
    const streams = await open(1)
    await hear({ id, rank: VISIBLE + Date.now() + rankOffset })
    expect(connected(streams)).toBe(kept)
  })

  test('streams again at once when the other tab leaves, without its reader noticing', async () => {
    const { server, stream, retries } = await openOne()
    await hear()
    await hear({ rank: 0, streams: 0 })
    expect([server.requests.length, server.pollMs, server.last.lastEventId]).toEqual([2, undefined, 'e1:0'])
    expect([stream.readyState, retries]).toEqual([1, []])
  })

  test.each([
    'not JSON',
    'null',
    `{"id":1,"rank":${IN_FRONT},"streams":3}`,
    `{"id":1,"rank":${IN_FRONT},"streams":"3","slowPolls":[]}`,
    `{"id":1,"rank":${IN_FRONT},"streams":3,"slowPolls":[-1]}`,
  ])('ignores the message %s', async (message) => {
    const streams = await open(1)
    await receive(message)
    expect([connected(streams), claims.length]).toEqual([1, 1])
  })

  test('replies to a new tab at once, and to a known one after two seconds of its own silence', async () => {
    await open(1)
    const replies = async (ms: number, claim: Partial<Claim> = {}) => {
      await pass(ms)
      const count = claims.length
      await hear({ rank: 0, ...claim })
      return claims.length - count
    }
    expect([await replies(5000), await replies(1999), await replies(1)]).toEqual([1, 0, 1])
    expect([await replies(0, { id: 2 }), await replies(2000, { streams: 0 }), await replies(0)]).toEqual([
      1, 0, 1,
    ])
    await hear({ streams: 0 })
    expect(await replies(0)).toBe(1)
  })

  test('repeats its claim every three seconds, only while it is short of connections', async () => {
    const streams = await open(4)
    expect(claims).toHaveLength(4)
    // The poll takes long, which is announced too.
    await pass(2000)
    const untilClaim = (count = claims.length) => msUntil(() => claims.length > count)
    expect([await untilClaim(), await untilClaim()]).toEqual([1000, 3000])
    streams[3]?.stream.close()
    await settle()
    expect(vi.getTimerCount()).toBe(0)
    await open(1)
    await pass(2000)
    expect(await untilClaim()).toBe(1000)
  })

  test.each([
    [999, 6000],
    [1000, 9000],
  ])('takes over from a tab that was last heard at %i ms after %i ms', async (heardAt, ms) => {
    await pass(60_000)
    const { server } = await openOne()
    await hear()
    await pass(heardAt)
    await hear()
    await pass(ms - heardAt - 1)
    expect(vi.getTimerCount()).toBe(1)
    await pass(1)
    expect(vi.getTimerCount()).toBe(0)
    await server.finish(pollText())
    await server.untilNext()
    expect(server.pollMs).toBeUndefined()
  })

  test('that is suspended leaves until it resumes, also if it is hidden in between', async () => {
    const { server, stream } = await openOne()
    browser.dispatch('pagehide')
    browser.dispatch('freeze')
    browser.hide()
    const late = scripted()
    await settle()
    expect([claims.at(-1)?.streams, channels]).toMatchObject([0, [{ isClosed: true }]])
    expect([stream.readyState, late.server.requests.length, vi.getTimerCount()]).toEqual([0, 0, 0])
    browser.dispatch('resume')
    await settle()
    expect([claims.at(-1)?.streams, server.requests.length, late.server.requests.length]).toEqual([2, 2, 1])
  })

  test('that is suspended does not revive a stream that is closed at the same time', async () => {
    const [first, second] = [await openOne(), await openOne()]
    first.server.last.init.signal?.addEventListener('abort', second.stream.close)
    browser.dispatch('freeze')
    expect([first.stream.readyState, second.stream.readyState]).toEqual([0, 2])
  })

  test('does not keep Node.js alive under a simulated DOM', async () => {
    const unref = vi.fn()
    vi.stubGlobal(
      'BroadcastChannel',
      class extends FakeChannel {
        unref = unref
      },
    )
    await open(1)
    expect(unref).toHaveBeenCalledOnce()
  })
})

describe('the limit of three streams', () => {
  test('holds without BroadcastChannel', async () => {
    vi.stubGlobal('BroadcastChannel', undefined)
    const streams = await open(4)
    expect(connected(streams)).toBe(3)
    for (const { stream } of streams) stream.close()
    expect(browser.listeners()).toBe(0)
  })

  test('holds in a worker', async () => {
    vi.stubGlobal('document', undefined)
    expect(connected(await open(4))).toBe(3)
  })

  test('holds with a document but no global listeners', async () => {
    vi.stubGlobal('addEventListener', undefined)
    vi.stubGlobal('removeEventListener', undefined)
    const streams = await open(4)
    expect(connected(streams)).toBe(3)
    for (const { stream } of streams) stream.close()
    expect(browser.listeners()).toBe(0)
  })

  test('holds without a navigator', async () => {
    vi.stubGlobal('navigator', undefined)
    expect(connected(await open(4))).toBe(3)
  })

  test('does not hold outside browsers', async () => {
    vi.stubGlobal('document', undefined)
    vi.stubGlobal('navigator', undefined)
    expect(connected(await open(4))).toBe(4)
  })

  test('is for each origin', async () => {
    expect(connected([...(await open(4)), ...(await open(4, 'http://test:81/'))])).toBe(6)
  })

  test.each(['app://host/events', 'http://['])('does not apply to %s, which is not HTTP', async (url) => {
    const server = new Script()
    const streams = range(1, 4).map(() => connectBus(url, { fetch: server.fetch }))
    for (const stream of streams) stream.close()
    expect(server.requests.filter((sent) => sent.url === url && !sent.headers.has('sse-poll'))).toHaveLength(
      4,
    )
  })

  test('is not disturbed by closing an old stream again', async () => {
    const old = await openOne()
    old.stream.close()
    const streams = await open(3)
    old.stream.close()
    expect([connected([...streams, ...(await open(1))]), channels.length]).toEqual([3, 2])
  })
})

describe('the protocol of an origin', () => {
  type Entry = { name: string; nextHopProtocol: string }
  let origins = 0
  /** A page remembers the protocol, so each test needs an origin of its own. */
  const newOrigin = (scheme = 'https') => `${scheme}://h${++origins}.test`
  const stubEntries = (entries: Entry[] | undefined) =>
    vi.stubGlobal('performance', { now: () => Date.now(), getEntries: entries && (() => entries) })

  function stubObserver() {
    const callbacks = new Set<(list: { getEntries(): Entry[] }) => void>()
    vi.stubGlobal(
      'PerformanceObserver',
      class {
        readonly #callback: () => void
        constructor(callback: () => void) {
          this.#callback = callback
        }
        observe = ({ type }: { type: string }) => type === 'resource' && callbacks.add(this.#callback)
        disconnect = () => callbacks.delete(this.#callback)
      },
    )
    const report = (entry: Entry) => {
      for (const callback of callbacks) callback({ getEntries: () => [entry] })
      return settle()
    }
    return { callbacks, report }
  }

  test.each([
    ['https', 'h2', '/page', 4],
    ['https', 'h3', '/page', 4],
    ['https', 'http/1.1', '/page', 3],
    ['https', 'h2', '.other/page', 3],
    ['http', 'h2', '/page', 3],
  ])('%s with %s for %s lets %i of 4 streams connect', async (scheme, nextHopProtocol, rest, count) => {
    const origin = newOrigin(scheme)
    stubEntries([{ name: origin + rest, nextHopProtocol }])
    expect(connected(await open(4, origin))).toBe(count)
  })

  test('is taken for HTTP/1.1 where the platform cannot tell', async () => {
    stubEntries(undefined)
    vi.stubGlobal('PerformanceObserver', undefined)
    expect(connected(await open(4, newOrigin()))).toBe(3)
  })

  test('lifts the limit for good once a response shows HTTP/2', async () => {
    const origin = newOrigin()
    const { callbacks, report } = stubObserver()
    const streams = await open(5, origin)
    await report({ name: `${origin}/`, nextHopProtocol: 'http/1.1' })
    expect(connected(streams)).toBe(3)
    await report({ name: `${origin}/`, nextHopProtocol: 'h2' })
    expect(connected(streams)).toBe(5)
    expect([callbacks.size, channels]).toMatchObject([0, [{ isClosed: true }]])
    streams.shift()?.stream.close()
    expect(connected([...streams, ...(await open(4, origin))])).toBe(8)
  })

  test('lifts the limit while a slow poll is under way', async () => {
    const origin = newOrigin()
    const { report } = stubObserver()
    const streams = await open(4, origin)
    await pass(2000)
    await report({ name: `${origin}/`, nextHopProtocol: 'h2' })
    await streams[3]?.server.finish(pollText())
    expect(connected(streams)).toBe(4)
  })

  test('is not watched on plain HTTP', async () => {
    const { callbacks } = stubObserver()
    await open(1)
    expect(callbacks.size).toBe(0)
  })
})

describe('a stream without a connection of its own', () => {
  test('polls from its cursor a second later, at a low priority and without waiting', async () => {
    const { server } = await openOne()
    expect(server.last.init.priority).toBeUndefined()
    await hear()
    expect(await server.untilNext()).toBe(1000)
    expect([server.pollMs, server.last.lastEventId, server.last.init.priority]).toEqual([0, 'e1:0', 'low'])
  })

  test.each([
    [0, 1000],
    [300, 1200],
    [3000, 10_000],
  ])('pauses after a response that took %i ms for %i ms', async (responseMs, pauseMs) => {
    await pass(60_000)
    const { server } = await polling()
    await pass(responseMs)
    await server.finish(pollText())
    expect(await server.untilNext()).toBe(pauseMs)
  })

  test('pauses for a second after a stream, however slow that was', async () => {
    const { server } = scripted()
    await pass(900)
    await server.send(cursorText('e1:0'))
    await hear()
    expect(await server.untilNext()).toBe(1000)
  })

  test('polls again at once only while an unfinished replay makes progress', async () => {
    const { server } = await polling()
    await server.finish(pollText(eventText(1), 'more'))
    expect(server.requests).toHaveLength(3)
    await server.finish(pollText('', 'more'))
    expect(await server.untilNext()).toBe(1000)
  })

  test('leaves no timer if it is closed during a pause', async () => {
    const { server, stream, stopHearing } = await polling()
    await server.finish(pollText())
    stopHearing()
    stream.close()
    await settle()
    expect(vi.getTimerCount()).toBe(0)
  })

  test('gives up a request that has no response yet', async () => {
    const { server } = scripted()
    await hear()
    expect(server.last.aborted).toBe(true)
  })

  test('keeps its retry delay', async () => {
    const { server } = scripted()
    await server.refuse(500)
    await hear()
    expect([await server.untilNext(), server.pollMs]).toEqual([3000, 0])
  })

  test('stays connected until it has a cursor to resume from', async () => {
    const { server } = scripted()
    await server.send()
    await hear()
    await server.send(': heartbeat\n\n')
    expect(server.last.aborted).toBe(false)
    await server.send(cursorText('e1:0'))
    expect(server.last.aborted).toBe(true)
  })

  test('disconnects at once although nobody reads it', async () => {
    const server = new Script()
    const stream = connectBus(ENDPOINT, { fetch: server.fetch, lastEventId: 0 })
    await server.send()
    await hear()
    const ms = await server.untilNext()
    stream.close()
    expect(ms).toBe(1000)
  })

  test.each<[string, (fetch: Script['fetch']) => { close(): void }]>([
    ['a store', (fetch) => createStore(ENDPOINT, { ...ticks, fetch })],
    [
      'channels',
      (fetch) => {
        const events = connectChannels(ENDPOINT, { fetch })
        return connectBus(events.channel('a'))
      },
    ],
  ])('needs no cursor to disconnect if it serves %s', async (_, start) => {
    const server = new Script()
    const { close } = start(server.fetch)
    await server.send()
    await hear()
    const { aborted } = server.last
    close()
    expect(aborted).toBe(true)
  })

  test('ends a long poll even without a cursor', async () => {
    const { server } = scripted({ longPolling: true })
    await server.send(': poll\n\n')
    await hear()
    expect(server.last.aborted).toBe(true)
  })

  test('reads the replay of a server that predates polls to its end, and then disconnects', async () => {
    const { server } = await polling()
    await server.send(eventText(1), 'event: ping\ndata: {}\n\n')
    expect(server.last.aborted).toBe(false)
    await server.send(REPLAYED)
    expect(server.last.aborted).toBe(true)
  })

  test('reads a poll to its end, so that the socket can be reused', async () => {
    const { server } = await polling()
    await server.send(': poll\n\n', REPLAYED)
    expect(server.last.aborted).toBe(false)
  })

  test.each([
    ['has no response yet', [], false],
    ['is being answered', [': poll\n\n'], false],
    ['has turned into a stream', [': heartbeat 8000\n\n'], true],
  ])('that loses a connection again ends only a stream: its poll %s', async (_, texts, isAborted) => {
    const { server } = await polling()
    if (texts.length > 0) await server.send(...texts)
    await hear({ streams: 0 })
    await hear()
    expect(server.last.aborted).toBe(isAborted)
  })

  test('streams right after its poll if it has got a connection meanwhile', async () => {
    const { server } = await polling()
    await hear({ streams: 0 })
    await server.finish(pollText())
    expect([server.requests.length, server.pollMs]).toEqual([3, undefined])
  })
})

describe('a slow poll', () => {
  test('is announced after a second, until it ends', async () => {
    const { server } = await polling()
    vi.spyOn(Math, 'random').mockReturnValue(0.5)
    await pass(999)
    expect(claims.at(-1)?.slowPolls).toEqual([])
    await pass(1)
    expect(claims.at(-1)?.slowPolls).toEqual([Date.now() + 0.5])
    await server.finish(pollText())
    expect(claims.at(-1)?.slowPolls).toEqual([])
  })

  test('is not a stream that takes long to respond', async () => {
    const { server } = scripted()
    await server.send()
    await hear()
    await pass(2000)
    expect(claims.flatMap(({ slowPolls }) => slowPolls)).toEqual([])
  })

  test('is no longer announced once its stream may stay connected', async () => {
    await polling()
    await pass(1000)
    await hear({ streams: 2 })
    expect(claims.at(-1)?.slowPolls).toEqual([])
  })

  test.each([
    [[-2], false],
    [[-2, 1, 2], false],
    [[-2, -1], true],
    [[1, -2, -1], true],
  ])('beside those of other tabs that began at %j is given up: %s', async (offsets, isAborted) => {
    const { server, retries } = await polling()
    await pass(1000)
    await hear({ slowPolls: offsets.map((ms) => Date.now() + ms) })
    expect([server.last.aborted, retries]).toEqual([isAborted, []])
  })

  test('that was given up is repeated after a second', async () => {
    const { server } = await polling()
    await pass(1000)
    await hear({ slowPolls: [1, 2] })
    expect(await server.untilNext()).toBe(1000)
  })
})
