import { AsyncLocalStorage } from 'node:async_hooks'
import { getEventListeners } from 'node:events'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import {
  type ConnectBusOptions,
  type ConnectChannelsOptions,
  connectBus,
  connectChannels,
  connectSse,
} from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { markerBlock } from '../../../src/protocol/channels.ts'
import { fakeBrowser } from '../../support/client/fake-browser.ts'
import { controlText, cursorText, eventText, snapshotText } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'
import { Recording } from '../../support/http/channels.ts'
import { ticks } from '../../support/state/store.ts'
import { ENDPOINT, follow, pollText, REPLAYED, Script, settle, useClockWithoutJitter } from '../scripted.ts'

useClockWithoutJitter()

const OPEN = markerBlock('open')
const END = markerBlock('end')
const FAILED = markerBlock('failed')
const READY = OPEN + cursorText('e1:0')
const BUSY = controlText('stream_error', { code: 'busy' })
const EVICTED = controlText('client_evicted', { reason: 'queue_overflow' })

/** Blocks for the channel at this position of the list. */
const to = (position: number, ...blocks: string[]) => markerBlock(position) + blocks.join('')

function connect(options: ConnectChannelsOptions = {}) {
  const server = new Script()
  const events = connectChannels(ENDPOINT, { fetch: server.fetch, ...options })
  onTestFinished(events.close)
  const entries = (): unknown[][] => JSON.parse(`${new URL(server.last.url).searchParams.get('channels')}`)
  return {
    server,
    events,
    /** The list of the last request. */
    entries,
    names: () => entries().map(([name]) => name),
    join: (name: string, own: ConnectBusOptions = {}) => follow(events.channel(name), own),
  }
}

/** A connection on which the channels `a` and `b` are ready. */
async function connectTwo(options: ConnectChannelsOptions = {}, optionsOfB: ConnectBusOptions = {}) {
  const connection = connect(options)
  const a = connection.join('a')
  const b = connection.join('b', optionsOfB)
  await connection.server.send(to(0, READY), to(1, READY))
  return { ...connection, a, b }
}

describe('a new list of channels', () => {
  test('is sent 10 ms after a join, plus 1 ms for each channel being served', async () => {
    const { server, join, entries } = await connectTwo()
    join('c', { lastEventId: 5, onEphemeral() {} })
    await pass(5)
    join('d')
    expect(await server.untilNext()).toBe(7)
    expect(entries()).toEqual([
      ['a', 'e1:0'],
      ['b', 'e1:0'],
      ['c', '5', true],
      ['d', ''],
    ])
  })

  test('is sent 250 ms after a channel leaves, plus 1 ms for each one that stays', async () => {
    const { server, a, names } = await connectTwo()
    a.stream.close()
    expect([await server.untilNext(), names()]).toEqual([251, ['b']])
  })

  test('is sent at the time of a join if a channel has left just before', async () => {
    const { server, a, join, names } = await connectTwo()
    a.stream.close()
    join('c')
    expect([await server.untilNext(), names()]).toEqual([11, ['b', 'c']])
    await server.send(to(0, READY), to(1, READY))
    expect([vi.getTimerCount(), server.requests.length]).toEqual([0, 2])
  })

  test('is not sent for a channel that joins and leaves at once, but for the next one', async () => {
    const { server, join } = await connectTwo()
    join('c').stream.close()
    expect(await server.untilNext()).toBe(Infinity)
    join('d')
    expect(await server.untilNext()).toBe(12)
  })

  test('is not sent again once the server has dropped a channel that left', async () => {
    const { server, a, join } = await connectTwo()
    a.stream.close()
    await server.untilNext()
    await server.send(to(0, READY))
    join('c').stream.close()
    expect(await server.untilNext()).toBe(Infinity)
  })

  test.each(['complete', 'refused'] as const)('is not sent after the marker %s', async (marker) => {
    const { server, a } = await connectTwo()
    await server.send(to(0, markerBlock(marker)))
    expect([a.stream.readyState, await server.untilNext()]).toEqual([2, Infinity])
  })

  test('is sent if a channel is closed as it opens', async () => {
    const { server, join, names } = connect()
    const a = join('a', { onOpen: () => a.stream.close() })
    join('b')
    await server.send(to(1, READY), to(0, READY))
    expect([await server.untilNext(), names()]).toEqual([251, ['b']])
  })

  test('is sent at once when no listed channel is left', async () => {
    const { server, a, b, join, names } = await connectTwo()
    join('c')
    a.stream.close()
    b.stream.close()
    expect([await server.untilNext(), names()]).toEqual([0, ['c']])
  })

  test('waits for the headers of the previous response', async () => {
    const { server, join } = connect()
    join('a')
    await pass(5000)
    join('b')
    await pass(15)
    expect(server.requests).toHaveLength(1)
    await server.send(to(0, READY))
    expect(await server.untilNext()).toBe(6)
  })

  test('does not shorten the delay of a retry', async () => {
    const { server, join, names } = connect()
    join('a')
    await server.refuse(500)
    join('b')
    expect([await server.untilNext(), names()]).toEqual([3000, ['a', 'b']])
  })

  test('ends a long poll, and is sent with a short one', async () => {
    const { server, join } = connect({ longPolling: true })
    join('a')
    await pass(250)
    await server.finish(pollText(to(0, READY)))
    expect(server.pollMs).toBe(20_000)
    join('b')
    expect([await server.untilNext(), server.pollMs]).toEqual([11, 250])
  })

  test('ends the pause between two polls', async () => {
    const { server, join } = connect({ longPolling: true })
    join('a')
    await server.finish(pollText(to(0, READY)))
    join('b')
    expect([await server.untilNext(), server.pollMs]).toEqual([11, 250])
  })

  test('keeps the retry count of a connection that has not been healthy yet', async () => {
    const { server, join } = connect()
    const a = join('a')
    await server.refuse(500)
    await server.untilNext()
    await server.send(to(0, READY))
    join('b')
    await server.untilNext()
    await server.refuse(500)
    expect(a.retries.map(({ attempt }) => attempt)).toEqual([1, 2])
  })

  test('continues a healthy connection, so a failure is retried at once', async () => {
    const { server, join, a } = await connectTwo()
    await pass(1000)
    join('c')
    await server.untilNext()
    await server.refuse(500)
    expect(a.retries).toMatchObject([{ attempt: 1, delayMs: 0 }])
  })
})

describe('a channel that is still opening', () => {
  /** Lets a channel join so that its request is due when the last one is `ageMs` old. Returns the age at which it is sent. */
  async function joinAt(connection: ReturnType<typeof connect>, ageMs: number, blocks = OPEN) {
    const { server, join, names } = connection
    await server.send(...names().map((_, position) => to(position, blocks)))
    const waitMs = ageMs - 10 - names().length
    await pass(waitMs)
    join('next')
    return waitMs + (await server.untilNext())
  }
  async function opening() {
    const connection = connect({ idleTimeoutMs: 0 })
    await pass(60_000)
    connection.join('slow')
    await pass(0)
    return connection
  }

  test.each([
    [0, 0],
    [-1, 9],
  ])('delays a join for 1 s, and twice as long each time up to 8 s (%i ms off)', async (offMs, lateMs) => {
    const connection = await opening()
    for (const ms of [1000, 2000, 4000, 8000, 8000]) {
      expect(await joinAt(connection, ms + offMs)).toBe(ms + lateMs)
    }
  })

  test.each([
    [1999, 2000],
    [2000, 1000],
  ])('and has had %i ms delays the next join for %i ms', async (ageMs, nextMs) => {
    const connection = await opening()
    await joinAt(connection, ageMs)
    expect(await joinAt(connection, 100)).toBe(nextMs)
  })

  test('delays a join for 1 s again after all channels were ready', async () => {
    const connection = await opening()
    await joinAt(connection, 100)
    await joinAt(connection, 100, READY)
    expect(await joinAt(connection, 100)).toBe(1000)
  })

  test.each([
    ['an event', eventText(1), 100],
    ['a cursor block', cursorText('e1:1'), 100],
    ['replay_complete', REPLAYED, 100],
    ['another control frame', controlText('slow_client_warning', {}), 1000],
  ])('is ready once it has a position: %s', async (_, block, ms) => {
    expect(await joinAt(await opening(), 100, OPEN + block)).toBe(ms)
  })

  test('delays no join after it has left', async () => {
    const { server, join } = connect()
    join('a')
    const slow = join('slow')
    await server.send(to(0, READY))
    slow.stream.close()
    join('c')
    expect(await server.untilNext()).toBe(11)
  })
})

describe('a block', () => {
  test('for a position that was not listed is ignored', async () => {
    const { server, a, b } = await connectTwo()
    await server.send(to(7, OPEN, eventText(1), END), to(1, eventText(2)))
    expect([a.reader.shown, b.reader.shown, b.retries]).toEqual([[], [2], []])
  })

  test('for a channel that waits to retry is ignored', async () => {
    const { server, a, b } = await connectTwo({ maxBufferSize: 100 })
    const large = `id: e1:2\ndata: ${'x'.repeat(101)}\n\n`
    await server.send(to(0, END, OPEN, eventText(1), large), to(1, eventText(1)))
    expect([a.reader.shown, a.stream.readyState, b.reader.shown]).toEqual([[], 0, [1]])
  })

  test('named channel is an event if it has an ID', async () => {
    const { server, b } = await connectTwo()
    await server.send(eventText(1, 'e1', 'channel'))
    expect(b.reader.frames).toMatchObject([{ id: 1, type: 'channel' }])
  })

  test('reaches connectSse unchanged', async () => {
    const { server, events } = connect()
    const block = connectSse(events.channel('a')).next()
    await server.send(to(0, OPEN, 'id: 12\nevent: name\ndata: text\n\n'))
    expect((await block).value).toEqual({ id: '12', event: 'name', data: 'text', cursor: '12' })
  })

  test.each([{ maxBufferSize: 50 }, {}])(
    'of exactly maxBufferSize passes, and a larger one does not (connection: %j)',
    async (options) => {
      const { server, b } = await connectTwo(options, { maxBufferSize: 50 })
      const sized = (id: number, length: number) =>
        `id: e1:${id}\ndata: ${`{"id":${id},"v":1,"type":"x"}`.padEnd(length)}\n\n`
      await server.send(sized(1, 50), sized(2, 51))
      expect(b.reader.frames).toMatchObject([{ id: 1 }, { data: { reason: 'too_large' } }])
    },
  )

  test.each([
    ['an event', eventText(1)],
    ['replay_complete', REPLAYED],
  ])('before any marker fails the connection if it is %s, also on a later response', async (_, block) => {
    const { server, a } = await connectTwo()
    await server.finish()
    await server.untilNext()
    await server.send(block)
    expect([a.reader.outcome, server.last.aborted]).toMatchObject([{ code: 'no_channels' }, true])
  })

  test('before any marker is ignored if it is anything else', async () => {
    const { server, a, b } = await connectTwo({ maxBufferSize: 100 })
    await server.finish()
    await server.untilNext()
    await server.send('event: ping\ndata: {}\n\n', `id: e1:9\ndata: ${'x'.repeat(101)}\n\n`, END)
    await server.send(to(0, OPEN, eventText(1)))
    expect([a.reader.shown, b.reader.shown]).toEqual([[1], []])
  })
})

describe('a channel that the server ends', () => {
  test.each([
    ['after an event', eventText(1), 0, END, 0],
    ['after a second', '', 1000, END, 0],
    ['within a second', '', 999, END, 3000],
    ['after a cursor block', cursorText('e1:1'), 0, END, 3000],
    ['after a control frame', REPLAYED, 0, END, 3000],
    ['with an error after an event', eventText(1), 0, BUSY, 3000],
  ])('%s retries after the delay of a stream', async (_, blocks, openMs, ending, delayMs) => {
    await pass(60_000)
    const { server, a, names } = await connectTwo()
    await pass(openMs)
    await server.send(to(0, blocks, ending, END))
    expect([a.retries, a.stream.readyState]).toMatchObject([[{ attempt: 1, delayMs }], 0])
    expect([await server.untilNext(), names()]).toEqual([delayMs + 11, ['b', 'a']])
  })

  test('counts as healthy only for what happened since its last retry', async () => {
    const { server, a } = await connectTwo()
    await pass(1000)
    await server.send(to(0, eventText(1), END))
    await server.untilNext()
    await server.send(to(0, READY), to(1, OPEN, END))
    expect(a.retries.map(({ attempt }) => attempt)).toEqual([1, 2])
  })

  test('counts the time that it was open before another one joined', async () => {
    const { server, a, join } = await connectTwo()
    await pass(1000)
    join('c')
    await server.untilNext()
    await server.send(to(0, OPEN, END))
    expect(a.retries).toMatchObject([{ delayMs: 0 }])
  })

  test('with an eviction returns at once each time that it has made progress', async () => {
    const { server, join } = connect()
    const a = join('a')
    for (const id of [1, 2, 3]) {
      await server.send(to(0, OPEN, eventText(id), EVICTED))
      await pass(1)
    }
    expect(a.retries).toMatchObject(Array(3).fill({ attempt: 1, delayMs: 0 }))
  })

  test('with an eviction completes if it inherits onEvicted: end', async () => {
    const { server, a, b } = await connectTwo({ onEvicted: 'end' }, { onEvicted: 'resume' })
    await server.send(to(0, EVICTED), to(1, EVICTED))
    expect([a.reader.outcome, b.reader.outcome]).toEqual(['done', undefined])
  })

  test('inherits retryMs, and may override it', async () => {
    const { server, a, b } = await connectTwo({ retryMs: 700 }, { retryMs: 900 })
    await server.send(to(0, END), to(1, END))
    expect([...a.retries, ...b.retries]).toMatchObject([{ delayMs: 700 }, { delayMs: 900 }])
  })

  test("prefers the server's retry delay, also that of an earlier connection", async () => {
    const { server, join } = connect()
    const a = join('a', { retryMs: 900 })
    await server.send('retry: 50\n\n', to(0, END))
    await server.untilNext()
    await server.send(to(0, END))
    await server.untilNext()
    await server.send('retry: 70\n\n', to(0, END))
    expect(a.retries.map(({ delayMs }) => delayMs)).toEqual([50, 100, 280])
  })

  test('fails after maxRetries with the last error as the cause', async () => {
    const { server, a } = await connectTwo({ maxRetries: 0 })
    await server.send(to(0, BUSY))
    expect(a.reader.outcome).toMatchObject({ code: 'channel_failed', channel: 'a', cause: { code: 'busy' } })
  })

  test('completes if it is closed just as it runs out of retries', async () => {
    const { server, events, join } = connect({ maxRetries: 0 })
    const stream = connectBus(events.channel('a'))
    join('b', { onOpen: stream.close })
    await server.send(to(0, FAILED), to(1, OPEN))
    expect(await stream.next()).toEqual({ done: true, value: undefined })
  })

  test('does not return if it is closed while it waits', async () => {
    const { server, a } = await connectTwo()
    await server.send(to(0, END))
    await pass(1000)
    a.stream.close()
    await settle()
    expect([vi.getTimerCount(), server.requests.length]).toEqual([0, 1])
  })

  test.each([
    ['healthy', eventText(1), { attempt: 2, delayMs: 450 }],
    ['not healthy', '', { attempt: 1, delayMs: 3000 }],
  ])('and was %s decides whether a 502 is taken for a restart', async (_, blocks, retry) => {
    const { server, join } = connect()
    const a = join('a')
    await server.send(to(0, OPEN, blocks, END))
    await pass(3000)
    await server.refuse(502)
    expect(a.retries.slice(1)).toMatchObject([retry])
  })

  test('suggests no restart once the connection has been renewed', async () => {
    const { server, a, b } = await connectTwo()
    await server.send(to(0, eventText(1), END))
    await server.untilNext()
    await server.send(to(0, OPEN, END))
    a.stream.close()
    await server.untilNext()
    await server.refuse(502)
    expect(b.retries.at(-1)).toMatchObject({ attempt: 1, delayMs: 0 })
  })
})

describe('a channel that fails to open', () => {
  test('asks for 20 s of patience, then for 70 s, and then starts over', async () => {
    const { server, join, entries } = connect()
    join('a')
    const lists = []
    for (let failure = 0; failure < 4; failure++) {
      await server.send(to(0, FAILED))
      await server.untilNext()
      lists.push(...entries())
    }
    expect(lists).toEqual([
      ['a', '', false, 20_000],
      ['a', '', false, 70_000],
      ['a', ''],
      ['a', '', false, 20_000],
    ])
  })

  test.each([
    ['a cursor', cursorText('e1:1') + END, undefined],
    ['replay_complete', REPLAYED + END, undefined],
    ['stream_error', BUSY, undefined],
    ['another control frame', controlText('slow_client_warning', {}) + END, 20_000],
  ])('keeps asking for patience only until it has loaded: %s', async (_, blocks, patienceMs) => {
    const { server, join, entries } = connect()
    join('a')
    await server.send(to(0, FAILED))
    await server.untilNext()
    await server.send(to(0, OPEN, blocks))
    await server.untilNext()
    expect(entries()[0]?.[3]).toBe(patienceMs)
  })

  test('extends the timeout of the poll by its patience', async () => {
    const { server, join } = connect({ longPolling: true })
    join('a')
    await server.send(to(0, FAILED))
    await server.untilNext()
    expect(await server.untilAborted()).toBe(10_000 + 250 + 20_000)
  })

  test('adds nothing to the timeout of a poll before that', async () => {
    const { server, join } = connect({ longPolling: true })
    join('a')
    await pass(0)
    expect(await server.untilAborted()).toBe(10_000 + 250)
  })
})

describe('an unread channel', () => {
  const LIMIT = 2 ** 21
  const sized = (id: number, length = 30) =>
    `id: e1:${id}\ndata: ${`{"id":${id},"v":1,"type":"x"}`.padEnd(length)}\n\n`

  async function unread(length: number) {
    const connection = connect()
    const stream = connectBus(connection.events.channel('a'))
    await connection.server.send(to(0, OPEN, sized(1, length - 30), sized(2)))
    return { ...connection, stream }
  }

  test('pauses at the first block after 2 Mi characters, and resumes once all is read', async () => {
    const { server, stream, entries } = await unread(LIMIT)
    await server.send(sized(3))
    expect(server.last.aborted).toBe(false)
    await server.send(sized(4), sized(5))
    expect(server.last.aborted).toBe(true)
    for (const id of [1, 2, 3, 4]) expect((await stream.next()).value?.id).toBe(id)
    expect(await server.untilNext()).toBe(Infinity)
    void stream.next()
    expect([await server.untilNext(), entries()]).toEqual([0, [['a', 'e1:4']]])
  })

  test('counts only what has arrived since its reader last caught up', async () => {
    const { server, stream } = await unread(LIMIT + 1)
    await stream.next()
    await stream.next()
    await server.send(sized(3), sized(4))
    expect([server.last.aborted, stream.cursor]).toEqual([false, 'e1:2'])
  })

  test('has the cursor before its first unread frame', async () => {
    const { server, events } = connect()
    const stream = connectBus(events.channel('a'))
    await server.send(to(0, OPEN, cursorText('e1:4'), eventText(5)))
    expect(stream.cursor).toBe('e1:4')
  })

  test('does not resume for a read that the same chunk satisfies', async () => {
    const { server, events } = connect()
    void connectBus(events.channel('a')).next()
    await server.send(to(0, OPEN, sized(1, LIMIT + 1), sized(2)))
    expect([server.last.aborted, server.requests.length]).toEqual([true, 1])
  })

  test('does not resume if it is closed', async () => {
    const { server, stream } = await unread(LIMIT + 1)
    await server.send(sized(3))
    stream.close()
    expect(await server.untilNext()).toBe(Infinity)
  })

  test('retries at the limit', async () => {
    const { server } = await unread(LIMIT)
    await server.send(END)
    await pass(1)
    expect(server.requests).toHaveLength(2)
  })

  test('does not retry beyond the limit before all is read', async () => {
    const { server, stream } = await unread(LIMIT + 1)
    await server.send(END)
    await pass(60_000)
    expect(server.requests).toHaveLength(1)
    new Recording(stream)
    expect(await server.untilNext()).toBe(0)
  })

  test('still waits for its retry delay if an error exceeds the limit', async () => {
    const { server, stream } = await unread(LIMIT + 1)
    await server.send(BUSY)
    new Recording(stream)
    expect(await server.untilNext()).toBe(3000)
  })
})

describe('reconnect() of a channel', () => {
  test('replaces the shared connection', async () => {
    const { server, a, names } = await connectTwo()
    a.stream.reconnect()
    expect([await server.untilNext(), names()]).toEqual([0, ['a', 'b']])
  })

  test('skips its retry delay, without disconnecting the others', async () => {
    const { server, a, b, names } = await connectTwo()
    await server.send(to(0, END))
    a.stream.reconnect()
    expect([await server.untilNext(), names(), b.stream.readyState]).toEqual([11, ['b', 'a'], 1])
  })

  test('does nothing once it is closed', async () => {
    const { server, a } = await connectTwo()
    a.stream.close()
    a.stream.reconnect()
    expect(server.last.aborted).toBe(false)
  })

  test('does nothing before the first request', async () => {
    const { server, join } = connect()
    join('a').stream.reconnect()
    await pass(0)
    expect(server.requests).toHaveLength(1)
  })
})

describe('the shared connection', () => {
  test('reports a disconnect to its own onRetry and to every channel, which then open again', async () => {
    const [onRetry, onOpen] = [vi.fn(), vi.fn()]
    const { server, a, b } = await connectTwo({ onRetry }, { onOpen })
    await server.finish()
    const retry = { attempt: 1, delayMs: 3000, error: undefined }
    expect([onRetry.mock.calls, a.retries, b.retries]).toEqual([[[retry]], [retry], [retry]])
    expect([a.stream.readyState, b.stream.readyState]).toEqual([0, 0])
    await server.untilNext()
    await server.send(to(1, OPEN))
    expect(onOpen.mock.calls).toEqual([
      [{ url: ENDPOINT, headers: expect.any(Headers), cursor: undefined }],
      [{ url: ENDPOINT, headers: expect.any(Headers), cursor: 'e1:0' }],
    ])
  })

  test('reports no retry to a channel that an earlier callback has closed', async () => {
    const { server, join } = connect()
    join('a', { onRetry: () => b.stream.close() })
    const b = join('b')
    await server.refuse(500)
    expect(b.retries).toEqual([])
  })

  test('fails the channels that wait to retry too', async () => {
    const { server, a, b } = await connectTwo()
    await server.send(to(0, END))
    b.stream.reconnect()
    await server.refuse(401)
    expect([a.reader.outcome, b.reader.outcome]).toMatchObject([{ status: 401 }, { status: 401 }])
    expect([vi.getTimerCount(), server.requests.length]).toEqual([0, 2])
  })

  test('completes all channels on a 204', async () => {
    const { server, join } = connect()
    const a = join('a')
    await pass(0)
    server.last.answer(undefined, { status: 204 })
    await pass(0)
    expect(a.reader.outcome).toBe('done')
  })

  test('closes with its last channel, and leaves no timer', async () => {
    const { server, a, b } = await connectTwo()
    a.stream.close()
    b.stream.close()
    await settle()
    expect([server.last.aborted, server.requests.length, vi.getTimerCount()]).toEqual([true, 1, 0])
  })

  test('closes if its last channel is closed while the request is made', async () => {
    const { server, join } = connect({
      fetch(url, init) {
        a.stream.close()
        return server.fetch(url, init)
      },
    })
    const a = join('a')
    await pass(0)
    expect([server.last.aborted, vi.getTimerCount()]).toEqual([true, 0])
  })

  test('does not open for a channel that is closed or aborted at once', async () => {
    const { server, join } = connect()
    join('a').stream.close()
    const aborted = join('b', { signal: AbortSignal.abort() })
    await pass(0)
    expect([server.requests, aborted.reader.outcome]).toEqual([[], 'done'])
  })

  test('retries a 404 only while a channel is left that has seen it open', async () => {
    const { server, join, a, b } = await connectTwo()
    a.stream.close()
    await server.send(to(1, END))
    await server.untilNext()
    await server.refuse(404)
    expect(b.reader.outcome).toBeUndefined()
    b.stream.close()
    const late = join('c')
    await server.refuse(404)
    expect(late.reader.outcome).toMatchObject({ status: 404 })
  })

  test('calls headers in the async context of connectChannels', async () => {
    const storage = new AsyncLocalStorage<string>()
    const headers = () => ({ context: `${storage.getStore()}` })
    const { server, join } = storage.run('connection', () => connect({ headers }))
    storage.run('channel', () => join('a'))
    await pass(0)
    expect(server.last.headers.get('context')).toBe('connection')
  })

  test('cuts a cursor that cannot be valid to 128 characters', async () => {
    const { join, entries } = connect()
    join('a', { lastEventId: 'x'.repeat(10_000) })
    await pass(0)
    expect(entries()).toEqual([['a', 'x'.repeat(128)]])
  })

  test('disconnects while its page is frozen', async () => {
    const browser = fakeBrowser()
    vi.stubGlobal('BroadcastChannel', undefined)
    const { server, a } = await connectTwo()
    browser.dispatch('freeze')
    expect([server.last.aborted, a.stream.readyState]).toEqual([true, 0])
  })

  test('leaves no listener on the signals of itself and its channels', async () => {
    const [own, ofChannel] = [new AbortController().signal, new AbortController().signal]
    const { events } = await connectTwo({ signal: own }, { signal: ofChannel })
    events[Symbol.dispose]()
    expect([own, ofChannel].flatMap((signal) => getEventListeners(signal, 'abort'))).toEqual([])
  })

  test('goes on when the signal of one channel aborts', async () => {
    const abort = new AbortController()
    const { a, b } = await connectTwo({}, { signal: abort.signal })
    abort.abort()
    expect([a.stream.readyState, b.stream.readyState]).toEqual([1, 2])
  })
})

test('a store on a channel starts over without a cursor when events are missing', async () => {
  const { server, events, entries } = connect()
  const store = createStore(events.channel('a'), ticks)
  await server.send(to(0, OPEN, snapshotText('e1:1', [1])))
  expect(store.status).toBe('connecting')
  await server.send(REPLAYED)
  expect(store.status).toBe('live')
  await server.send(eventText(5, 'e2'))
  await pass(1)
  expect([entries(), server.requests.length]).toEqual([[['a', '']], 2])
})

describe('connectChannels', () => {
  test('takes a name of 1,024 characters', () => {
    const name = 'x'.repeat(1024)
    expect(connect().events.channel(name).name).toBe(name)
  })

  test('rejects invalid request options before any channel is read', () => {
    expect(() => connect({ headers: { 'a b': 'c' } })).toThrow('headers')
  })

  test('rejects invalid options of a lazy store when it is created', () => {
    const channel = connect().events.channel('a')
    expect(() => createStore(channel, { ...ticks, lazy: true, retryMs: -1 })).toThrow('retryMs')
  })
})
