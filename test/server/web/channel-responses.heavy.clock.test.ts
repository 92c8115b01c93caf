import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { EventBus } from '../../../src/index.ts'
import type { ChannelEntry } from '../../../src/protocol/channels.ts'
import { serveSse } from '../../../src/server/node/index.ts'
import * as web from '../../../src/server/web/index.ts'
import { range } from '../../support/bus/frames.ts'
import { pass } from '../../support/clock.ts'
import { connect, type Endpoint, exchangeOf, post } from '../../support/http/crowd.ts'
import { publishNotes, WebStream } from '../../support/http/surfaces.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode, publishTogether } from '../../support/log/shared-bus.ts'

let bus: EventBus
beforeEach(() => {
  vi.useFakeTimers()
  bus = new EventBus({ epoch: 'e', onDiagnostic() {} })
})
afterEach(() => void vi.useRealTimers())

type Options = web.ServeChannelsOptions & { isPoll?: boolean }
const delayed = <T>(ms: number, value: T) => new Promise<T>((resolve) => setTimeout(resolve, ms, value))
const state = { data: 'state', lastEventId: 0 }
const many = (count: number) => range(1, count).map((n): ChannelEntry => [`${n}`])

function respond(resolve: web.ChannelResolver, entries: ChannelEntry[], all: Options = {}) {
  const { isPoll, ...options } = all
  const url = `http://test/?channels=${JSON.stringify(entries)}${isPoll ? '&ssePoll=20000' : ''}`
  return web.channelsResponse(resolve, new Request(url), { onError() {}, ...options })
}
const open = async (...args: Parameters<typeof respond>) => new WebStream(await respond(...args))

/** The markers and event names of the first channel. */
function firstChannel({ transcript }: WebStream): string {
  let position = ''
  const names = transcript.items.flatMap((item) => {
    if (item.kind !== 'block') return item.kind === 'cursor' && position === '0' ? [item.id] : []
    if (item.event === 'channel' && /\d/.test(item.data)) position = item.data
    else if (position === '0') return [item.event === 'channel' ? item.data : item.event]
    return []
  })
  return names.join(' ')
}
const resultOf = ({ transcript }: WebStream) => /: (?:poll|handover) (done|more)/.exec(transcript.text)?.[1]

/** A bus with five events in its log, each of which takes `ms` to read. */
async function slowLog(ms: number, onRead = () => {}) {
  const server = new MemoryServer({ pageSize: 1, delay: async () => {} })
  await publishTogether((await openNode((options) => createLogBus(server.log(), options))).bus, 5)
  const log = server.log()
  const read: typeof log.read = (...ids) => delayed(ms, onRead()).then(() => log.read(...ids))
  return (await openNode((options) => createLogBus({ ...log, read }, { ...options, timeoutMs: 60_000 }))).bus
}

test.each([
  [1000, 1000, 'e:1 note'],
  [0, 8000, 'e:1 note'],
  [20_000, 9000, 'note'],
])('with heartbeatMs %i, a filtered channel has after %i ms: %s', async (heartbeatMs, ms, expected) => {
  const filter = ({ type }: { type: string }) => type === 'note'
  const stream = await open(() => ({ bus, filter, snapshot: () => state }), many(1), { heartbeatMs })
  await pass(0)
  bus.publish({ type: 'hidden' })
  await pass(ms)
  publishNotes(bus, 1)
  await pass(1)
  expect(firstChannel(stream)).toBe(`open snapshot replay_complete ${expected}`)
  expect(stream.transcript.comments.length).toBe(heartbeatMs === 1000 ? 1 : 0)
})

const REASON = { code: 'gone', error: 'logged out' }
test.each<[string, string, (abort: () => undefined) => Partial<web.ChannelSource> | undefined]>([
  ['its resolver', 'open stream_error end', (abort) => abort()],
  ['a timer', 'open note note replay_complete stream_error end', (abort) => void setTimeout(abort, 10)],
  [
    'a filter that accepts',
    'open stream_error end',
    (abort) => ({ filter: ({ id }) => id === 1 || !abort() }),
  ],
  ['a filter that rejects', 'open stream_error end', (abort) => ({ filter: () => abort() ?? false })],
])('a channel that %s aborts ends once, with the reason, and the others continue', async (_, said, setUp) => {
  const [stop, onClose] = [new AbortController(), vi.fn()]
  publishNotes(bus, 2)
  const source = { bus, signal: stop.signal, onClose, ...setUp(() => void stop.abort(REASON)) }
  const stream = await open((name) => (name === 'a' ? source : { bus }), [['a', '0'], ['b']])
  await pass(100)
  expect([firstChannel(stream), stream.ended, bus.subscriberCount]).toEqual([said, false, 1])
  expect(onClose).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ reason: 'aborted' }))
})

test('a channel whose subscription throws is reported and ends, and the others continue', async () => {
  const [broken, error, onError] = [new EventBus(), new Error('broken'), vi.fn()]
  const subscribe = vi.spyOn(broken, 'subscribe')
  const stream = await open((name) => ({ bus: name === '1' ? broken : bus }), many(2), { onError })
  await pass(1)
  publishNotes(broken, 1)
  vi.spyOn(subscribe.mock.results[0]?.value, 'isBehind', 'get').mockImplementationOnce(() => {
    throw error
  })
  await pass(1)
  expect([firstChannel(stream).slice(-3), stream.ended, broken.subscriberCount]).toEqual(['end', false, 0])
  expect(onError.mock.calls).toEqual([[error, '1']])
})

test.each(['resolver', 'snapshot'])('a %s that ends the response leaves nothing behind', async (where) => {
  const [stop, onClose] = [new AbortController(), vi.fn()]
  const resolve = vi.fn(() => {
    if (where === 'resolver') stop.abort()
    return { bus, onClose, snapshot: () => delayed(0, stop.abort()).then(() => state) }
  })
  await open(resolve, many(2), { signal: stop.signal })
  await pass(1)
  const count = where === 'resolver' ? 1 : 2
  expect([resolve.mock.calls.length, onClose.mock.calls.length]).toEqual([count, count])
  expect([bus.subscriberCount, vi.getTimerCount()]).toEqual([0, 0])
})

test.each<[string, () => unknown, string]>([
  ['rejects', () => Promise.reject(new Error('down')), 'failed'],
  ['has a bus that rejects', () => ({ bus: Promise.reject(new Error('down')) }), 'failed'],
  ['has a format', () => ({ bus, format: () => '' }), 'failed'],
  ['has a promise of a bus', () => ({ bus: delayed(10, bus) }), 'open e:0'],
])('a query from the resolver that %s runs once', async (_, result, said) => {
  const then = vi.fn((resolve) => resolve(result()))
  const stream = await open(() => ({ then }) as never, many(1))
  await pass(11_000)
  expect([firstChannel(stream), then.mock.calls.length]).toEqual([said, 1])
})

test.each([
  [1000, 1, false],
  [5000, 1, true],
  [1000, 2, true],
])('with closeTimeoutMs %i and %i buses, a slow client outlasts one close: %s', async (ms, count, isKept) => {
  const resolve = (name: string) => ({ bus: name === '1' ? bus : new EventBus() })
  const reader = (await respond(resolve, many(count), { closeTimeoutMs: ms })).body?.getReader()
  for (const _ of range(1, 2)) await reader?.read()
  publishNotes(bus, 1)
  bus.close()
  await pass(2000)
  const onError = vi.fn()
  await reader?.read().catch(onError)
  await pass(2000)
  await reader?.cancel().catch(onError)
  expect(onError).toHaveBeenCalledTimes(isKept ? 0 : 2)
})

test.each<[string, () => ReturnType<web.ChannelResolver>, string]>([
  ['refused', () => false, 'done'],
  ['live', () => ({ bus }), 'done'],
  ['unresolved', () => delayed(9000, false), 'more'],
  ['loading', () => ({ bus, snapshot: () => delayed(9000, state) }), 'more'],
])('a handover tells whether a channel that is %s is up to date', async (_, resolve, result) => {
  const stream = await open((name) => (name === '1' ? resolve() : { bus }), many(2), { maxDurationMs: 1000 })
  await pass(999)
  expect(resultOf(stream)).toBe(result)
})

test('a handover sends no cursor for a channel that the client has not seen open', async () => {
  const response = await respond(() => ({ bus, filter: () => false }), many(1), { maxDurationMs: 1000 })
  publishNotes(bus, 1)
  await pass(950)
  const stream = new WebStream(response)
  await pass(1)
  expect([firstChannel(stream), resultOf(stream)]).toEqual(['', 'more'])
})

const POLL_URL = 'http://test/?ssePoll=9000&lastEventId=0'
const slowJoin = () => ({ bus: slowLog(500), snapshot: () => state })
const slowResolver = () => delayed(8000, { bus })
test.each<[string, () => ReturnType<web.ChannelResolver>, ChannelEntry, boolean, RegExp]>([
  ['waits for a slow resolver if it has no news', slowResolver, ['a'], false, /^open e:0$/],
  ['gives up on a slow resolver', slowResolver, ['a'], true, /^failed$/],
  ['waits for a resolver on request', slowResolver, ['a', '', false, 20_000], true, /^open e:0$/],
  ['waits for a replay that advances', () => ({ bus: slowLog(2000) }), ['a', '0'], true, /complete$/],
  ['waits for no stuck replay', () => ({ bus: slowLog(8000) }), ['a', '0', false, 20_000], true, /failed$/],
  ['waits for the events after a snapshot', slowJoin, ['a'], true, /snapshot.*complete$/],
])('a poll %s', async (_, resolve, entry, hasNews, said) => {
  const entries: ChannelEntry[] = hasNews ? [entry, ['refused']] : [entry]
  const stream = await open((name) => name === 'a' && resolve(), entries, { isPoll: true })
  await pass(11_000)
  expect([firstChannel(stream), stream.ended]).toEqual([expect.stringMatching(said), hasNews])
})

test.each([
  ['a stream', async () => new WebStream(web.sseResponse(bus, new Request(POLL_URL)))],
  ['a channel', () => open(() => ({ bus }), [['a', '0']], { isPoll: true })],
])('a poll of %s ends after about 1 MiB, and asks for another', async (_, poll) => {
  publishNotes(bus, 8, 'x'.repeat(300_000))
  const stream = await poll()
  await pass(100)
  expect([stream.transcript.ids, resultOf(stream)]).toEqual([range(1, 4), 'more'])
})

test.each([
  ['all that are quick', 100, 10, 'done'],
  ['for about two seconds', 1500, 10, 'more'],
  ['about 8 MiB', 1, 300_000, 'more'],
])('a poll of many snapshots loads %s', async (_, ms, size, result) => {
  const snapshot = () => delayed(ms, { ...state, data: 'x'.repeat(size) })
  const stream = await open(() => ({ bus, snapshot }), many(100), { isPoll: true })
  await pass(5000)
  expect(resultOf(stream)).toBe(result)
})

test('a crowd that polls gets its postponed events before its responses are destroyed', async () => {
  const serve: Endpoint = (client) => serveSse(bus, ...exchangeOf(client, '/?ssePoll=9000'))
  const clients = await connect(serve, bus, 40)
  await post(bus, 10)
  expect(clients.some(({ numbers }) => numbers.length < 10)).toBe(true)
  for (const { res } of clients) res?.destroy()
  expect(clients.map(({ numbers }) => numbers)).toEqual(clients.map(() => range(1, 10)))
})

test.each([true, false])('an abandoned poll keeps no timer (loading: %s)', async (isLoading) => {
  const snapshot = vi.fn(() => new Promise<never>(() => {}))
  const source = { bus, filter: () => true, snapshot: isLoading ? snapshot : undefined }
  const stream = await open(() => source, many(1), { isPoll: true, heartbeatMs: 100 })
  await pass(350)
  stream.leave()
  await pass(1)
  expect([snapshot.mock.calls.length, bus.subscriberCount, vi.getTimerCount()]).toEqual([+isLoading, 0, 0])
})

test('a snapshot that is too old is not sent while the next one loads', async () => {
  const bus = new EventBus({ ringSize: 1 })
  publishNotes(bus, 3)
  const snapshot = vi.fn(() => delayed(9000, state)).mockResolvedValueOnce(state)
  const stream = await open(() => ({ bus, snapshot, filter: () => true }), many(1), { heartbeatMs: 100 })
  await pass(500)
  expect(firstChannel(stream)).toBe('open')
})

test('ephemeral events need a request, and polls need cursor blocks', async () => {
  const plain = new WebStream(web.sseResponse(bus, new Request(POLL_URL), { cursorBlocks: false }))
  const stream = await open(() => ({ bus }), many(1))
  await pass(0).then(() => bus.publishEphemeral({ type: 'typing' }))
  await pass(1)
  expect(firstChannel(stream)).toBe('open e:0')
  expect(plain.transcript.text).not.toMatch(/typing|: poll/)
})

test('a replay advances only as fast as it is read', async () => {
  const filter = vi.fn(() => true)
  publishNotes(bus, 100, 'x'.repeat(10_000))
  const reader = (await respond(() => ({ bus, filter }), [['a', '0']])).body?.getReader()
  for (const _ of range(1, 3)) await reader?.read()
  expect(filter.mock.calls.length).toBeLessThan(50)
})

test('a response reads at most eight pages of logs at a time', async () => {
  const onRead = vi.fn()
  const entries = many(12).map(([name]): ChannelEntry => [name, '0'])
  await open(() => ({ bus: slowLog(400, onRead) }), entries)
  await pass(300)
  expect(onRead).toHaveBeenCalledTimes(8)
})

test('channels that end while they are queued leave their turn to the others', async () => {
  const stop = new AbortController()
  const snapshot = vi.fn(() => delayed(100, state))
  const signalOf = (n: number) => (n > 8 && n < 60 ? stop.signal : undefined)
  await open((name) => ({ bus, snapshot, signal: signalOf(+name) }), many(60))
  await pass(10)
  stop.abort()
  await pass(1000)
  expect(snapshot).toHaveBeenCalledTimes(9)
})

test.each([
  [10, 32],
  [3_000_000, 3],
])('after a snapshot of %i bytes, a resync of all channels loads %i at a time', async (size, count) => {
  const snapshot = vi.fn(() => delayed(100, state))
  snapshot.mockResolvedValueOnce({ ...state, data: 'x'.repeat(size) })
  await open(() => ({ bus, snapshot }), many(40))
  await pass(3000)
  snapshot.mockClear()
  bus.publish({ type: 'note', data: 1n })
  await pass(50)
  expect(snapshot).toHaveBeenCalledTimes(count)
})
