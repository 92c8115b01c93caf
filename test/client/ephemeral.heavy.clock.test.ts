import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import { createStore } from '../../src/extensions/state/index.ts'
import { EventBus } from '../../src/index.ts'
import { type ChannelSource, type SseStreamOptions, sseResponse } from '../../src/server/web/index.ts'
import { faultyFetch } from '../../src/testing/index.ts'
import { formatSseFrame } from '../../src/wire/sse/index.ts'
import { range } from '../support/bus/frames.ts'
import { pass } from '../support/clock.ts'
import { ChannelSite, Recording } from '../support/http/channels.ts'

let bus: EventBus
let heard: unknown[]
const onEphemeral = ({ data }: { data: unknown }) => void heard.push(data)
const type = (data: unknown) => bus.publishEphemeral({ type: 'typing', data })

beforeEach(() => {
  vi.useFakeTimers()
  bus = new EventBus()
  heard = []
})
afterEach(() => void vi.useRealTimers())

function overUrl(options: SseStreamOptions = {}) {
  return { source: '/events', fetch: faultyFetch((request) => sseResponse(bus, request, options)) }
}

function overChannel(options: Omit<ChannelSource, 'bus'> = {}) {
  const site = new ChannelSite()
  site.resolve = () => ({ bus, ...options })
  return { source: site.connect().channel('room'), fetch: undefined }
}

describe.each([overUrl, overChannel])('ephemeral events $name', (serve) => {
  test('reach only callbacks, obey the filter, and move no cursor', async () => {
    const { source, fetch } = serve({ filter: ({ data }) => data !== 'secret' })
    const stream = connectBus(source, { fetch, onEphemeral })
    const readers = [new Recording(stream), new Recording(connectBus(source, { fetch }))]
    await pass(0)
    for (const data of ['a', 'secret', 'b']) type(data)
    await pass(0)
    expect([heard, stream.cursor]).toEqual([['a', 'b'], `${bus.epoch}:0`])
    expect(readers.flatMap(({ frames }) => frames)).toEqual([])
  })

  test('reach the callback of a store, and not its reducer', async () => {
    const { source, fetch } = serve({ snapshot: () => ({ data: 0, lastEventId: 0 }) })
    const store = createStore(source, {
      fetch,
      initial: -1,
      reduce: (count: number) => count + 1,
      onEphemeral,
    })
    onTestFinished(store.close)
    await pass(0)
    type('a')
    bus.publish({ type: 'ephemeral', data: 'an ordinary event' })
    await pass(0)
    expect([heard, store.getSnapshot()]).toEqual([['a'], 1])
  })

  test('are serialized once, and a backlog keeps the newest', async () => {
    const { source, fetch } = serve()
    new Recording(connectBus(source, { fetch, onEphemeral }))
    new Recording(connectBus(source, { fetch, onEphemeral() {} }))
    await pass(0)
    const toJSON = vi.fn(() => 'last')
    for (const _ of range(1, 100)) type('x'.repeat(10_000))
    type({ toJSON })
    await pass(0)
    expect(heard).toHaveLength(14)
    expect([heard.at(-1), toJSON.mock.calls.length]).toEqual(['last', 1])
  })
})

test('a format, which may redact events, gets no ephemeral ones sent past it', async () => {
  const { source, fetch } = overUrl({ format: (frame) => formatSseFrame(frame) })
  new Recording(connectBus(source, { fetch, onEphemeral }))
  await pass(0)
  type('a')
  await pass(0)
  expect(heard).toEqual([])
})

test('an ordinary event named ephemeral stays one on a stream without IDs', async () => {
  const { source, fetch } = overUrl({ cursor: false })
  const reader = new Recording(connectBus(source, { fetch, onEphemeral }))
  await pass(0)
  bus.publish({ type: 'ephemeral', data: 'ordinary' })
  await pass(0)
  expect([heard, reader.data]).toEqual([[], ['ordinary']])
})
