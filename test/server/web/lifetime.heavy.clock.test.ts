/** What a stream holds while it is open, and what it leaves to its successor and its bus. */

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createLogBus, type LogBus } from '../../../src/backends/log/index.ts'
import { EventBus, type Frame } from '../../../src/index.ts'
import {
  type ChannelSource,
  channelsResponse,
  sseResponse,
  sseTransport,
} from '../../../src/server/web/index.ts'
import { formatSseFrame } from '../../../src/wire/sse/index.ts'
import { range } from '../../support/bus/frames.ts'
import { block, pass, passWithTurns } from '../../support/clock.ts'
import { connect, ENDPOINTS, type Endpoint, nextRequest, nextTurn, post } from '../../support/http/crowd.ts'
import { publishNotes, resuming, type SseOptions, webRequest } from '../../support/http/surfaces.ts'
import { expectNoLeftovers } from '../../support/leftovers.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode, publishTogether } from '../../support/log/shared-bus.ts'
import { until } from '../../support/until.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] }))
afterEach(() => void vi.useRealTimers())

const newBus = (options = {}) => new EventBus({ epoch: 'e1', ...options })
const newServer = () => new MemoryServer({ delay: () => Promise.resolve() })
const idsIn = (text: string) => Array.from(text.matchAll(/^id: e1:(\d+)/gm), ([, id]) => Number(id))

/** Reads some chunks now. The returned function reads the rest, and resolves with all the text. */
async function readSome({ body }: Response, chunks: number) {
  const reader = (body as ReadableStream<Uint8Array>).getReader()
  let text = ''
  async function read(count: number) {
    for (let n = 0; n < count; n++) {
      const { value } = await reader.read()
      if (!value) break
      text += Buffer.from(value)
    }
    return text
  }
  await read(chunks)
  return () => read(Infinity)
}

it('a bus and a signal keep nothing of a stream, whether or not it was the last one', async () => {
  const { bus: idle } = await openNode((all) => createLogBus(newServer().log(), all))
  const [busy, { signal }] = [newBus(), new AbortController()]
  const staying = sseResponse(busy, webRequest()).text()
  await expectNoLeftovers(async () => {
    for (const bus of [idle, busy]) await sseResponse(bus, webRequest(), { signal }).body?.cancel()
  })
  busy.close()
  await staying
  await idle.close()
  expect(vi.getTimerCount()).toBe(0)
})

it('a closed bus cuts off a client that does not read, whichever streams have left before', async () => {
  const [bus, onClose] = [newBus(), vi.fn()]
  await sseResponse(bus, webRequest()).body?.cancel()
  sseResponse(bus, webRequest(), { onClose, closeTimeoutMs: 100 })
  await sseResponse(bus, webRequest()).body?.cancel()
  bus.close()
  await pass(100)
  expect(onClose).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ reason: 'closed' }))
  expect(await sseResponse(bus, webRequest()).text()).not.toContain('stream_ended')
})

it('the open streams of an ended bus count toward `maxSubscribers`', async () => {
  const bus = newBus({ maxSubscribers: 2, onDiagnostic() {} })
  publishNotes(bus, 1)
  bus.end()
  const open = () => sseResponse(bus, webRequest(), { from: 'earliest', onLimit: 'status' })
  const responses = [open(), open(), open()]
  await responses[0]?.text()
  expect([...responses, open(), open()].map(({ status }) => status)).toEqual([200, 200, 503, 200, 503])
})

it('an evicted stream is cut off if another subscriber has taken its place', async () => {
  const bus = newBus({ maxSubscribers: 1, maxQueued: 1, ringSize: 0, onDiagnostic() {} })
  const response = sseResponse(bus, webRequest())
  publishNotes(bus, 5)
  const readRest = await readSome(response, 2)
  bus.subscribe()
  await expect(readRest()).rejects.toMatchObject({ code: 'aborted' })
})

it.each<[SseOptions, number]>([
  [{ stallTimeoutMs: 30_000 }, 0],
  [{ cursor: false }, 1],
  [{ cursorBlocks: false }, 1],
])('a host that pipes without a signal ends only a stream that can resume: %j', async (options, left) => {
  const bus = newBus()
  void sseResponse(bus, webRequest(), options).body?.pipeTo(new WritableStream())
  await passWithTurns(44_000)
  expect(bus.subscriberCount).toBe(1)
  await passWithTurns(16_000)
  expect(bus.subscriberCount).toBe(left)
  bus.close()
})

describe('a handover', () => {
  const filter = () => true
  const hidden = () => undefined
  it.each<[string, SseOptions, string | undefined, number[], string | undefined]>([
    ['does not skip live events that wait', { filter }, undefined, [0, 1], 'done'],
    ['does not skip the rest of a replay', { filter }, 'e1:0', [1], 'more'],
    ['says that the end of a replay is missing', {}, 'e1:2', [3], 'more'],
    ['skips what the format has left out', { format: hidden }, undefined, [0, 3], 'done'],
    ['relies on the cursor of the request', { cursorBlocks: false }, 'e1:3', [], 'done'],
    ['is not offered without IDs', { cursor: false }, 'e1:3', [], undefined],
    ['is not offered without a cursor', { cursorBlocks: false, format: hidden }, undefined, [], undefined],
  ])('%s', async (_, options, cursor, ids, result) => {
    const bus = newBus()
    const fill = () => publishNotes(bus, 3, 'x'.repeat(10_000))
    if (cursor) fill()
    const request = webRequest(cursor ? resuming(cursor) : {})
    const response = sseResponse(bus, request, { ...options, maxDurationMs: 1000 })
    if (!cursor) fill()
    const readRest = await readSome(response, options.format ? 1 : 2)
    await pass(900)
    const text = await readRest()
    expect([idsIn(text), text.match(/: handover (\w+)/)?.[1]]).toEqual([ids, result])
  })

  it.each([{ cursor: false }, { cursorBlocks: false }] as const)(
    'needs a transport without %j',
    async (off) => {
      const text = sseTransport(webRequest(), { ...off, maxDurationMs: 1000 }).response.text()
      await pass(900)
      expect(await text).not.toContain('handover')
    },
  )

  it('is replaced by the last messages of a transport that was closed', async () => {
    const { transport, response } = sseTransport(webRequest(), { maxDurationMs: 1000 })
    const sends = [transport.send('first'), transport.send('second')]
    transport.close('gone')
    await pass(900)
    expect(await response.text()).toMatch(
      /\n\ndata: "first"\n\ndata: "second"\n\nevent: stream_error\n.*\n\n$/,
    )
    await Promise.all(sends)
  })
})

it('a poll ends with `more` after a mebibyte', async () => {
  const bus = newBus()
  publishNotes(bus, 30, 'x'.repeat(100_000))
  const text = await sseResponse(bus, webRequest({ path: '/?ssePoll=0' }), { from: 'earliest' }).text()
  expect(idsIn(text)).toEqual(range(0, 11))
  expect(text.slice(-40)).toContain('more')
})

it('a long replay lets the event loop turn', async () => {
  const bus = newBus()
  publishNotes(bus, 100, 'x'.repeat(10_000))
  bus.end()
  const format = vi.fn((frame: Frame) => block(1) ?? formatSseFrame(frame, { epoch: 'e1' }))
  const text = sseResponse(bus, webRequest(), { from: 'earliest', format }).text()
  await nextTurn()
  expect(format.mock.calls.length).toBeLessThan(50)
  expect(idsIn(await text)).toEqual(range(0, 100))
})

it.each([0, 1])('a crowd gets events as published, and costs nothing later (%i stay)', async (staying) => {
  const onDiagnostic = vi.fn()
  const [bus, other] = [newBus({ ringSize: 0, onDiagnostic }), newBus()]
  await connect(ENDPOINTS.sseResponse as Endpoint, other, 40)
  if (staying) sseResponse(bus, webRequest(), { filter: () => false })
  const data = { n: 0 }
  for (const count of [10, 300]) {
    const stop = new AbortController()
    const clients = await connect(ENDPOINTS.sseResponse as Endpoint, bus, 40, { signal: stop.signal })
    // This uses up the writes of the turn, so that every client has to wait.
    await post(other, 4)
    for (data.n = 1; data.n <= count; data.n++) {
      bus.publish({ type: 'said', data })
      await nextRequest()
    }
    stop.abort()
    await until(() => clients.every(({ closedBy }) => closedBy))
    await nextTurn()
    for (const { numbers } of clients) expect(numbers).toEqual(range(1, count))
    publishNotes(bus, 300 * staying)
    const toJSON = vi.fn()
    publishNotes(bus, 1, { toJSON })
    expect([toJSON.mock.calls, onDiagnostic.mock.calls]).toEqual([[], []])
  }
  for (const each of [bus, other]) each.close()
})

it.each<[string, Omit<ChannelSource, 'bus'>, number]>([
  ['resume', { from: 'earliest' }, 12 * 5],
  ['filter out their replay', { from: 'earliest', filter: () => false }, 0],
  ['fall behind the events in memory', { maxQueued: 1 }, 12 * 1030],
  ['are aborted while they load', { from: 'earliest' }, 4 * 5],
])('channels that %s take turns to read a shared log', async (how, source, ticks) => {
  let reads = 0
  const rooms = range(1, 12).map(async () => {
    const server = newServer()
    const log = server.log()
    const read: typeof log.read = async (...args) => {
      reads++
      await new Promise((resolve) => setTimeout(resolve, 100))
      return log.read(...args)
    }
    if (source.from) await publishTogether((await openNode((all) => createLogBus(server.log(), all))).bus, 5)
    return (await openNode((all) => createLogBus({ ...log, read }, all))).bus
  })
  const [buses, stop] = [await Promise.all(rooms), new AbortController()]
  const path = `/?channels=${JSON.stringify(buses.map((_, index) => [`${index}`]))}`
  const resolve = (name: string) => ({
    bus: buses[+name] as LogBus,
    ...source,
    signal: +name < 8 ? stop.signal : undefined,
  })
  const readRest = await readSome(await channelsResponse(resolve, webRequest({ path })), 2)
  await passWithTurns(0)
  if (!source.from) for (const bus of buses) await publishTogether(bus, 1030)
  const text = readRest()
  await until(() => reads >= 8)
  await passWithTurns(0)
  expect(reads).toBe(8)
  if (how.includes('aborted')) stop.abort()
  for (let n = 0; n < 4; n++) await passWithTurns(100)
  expect(reads).toBe(12)
  for (const bus of buses) await bus.close()
  expect((await text).match(/^event: tick/gm) ?? []).toHaveLength(ticks)
})
