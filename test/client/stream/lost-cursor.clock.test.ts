/** A cursor that does not reach the bus is reported, and one that does never is. */

import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { type ConnectBusOptions, connectBus, connectChannels, watchBus } from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { type BusEvent, EventBus, type Frame } from '../../../src/index.ts'
import {
  channelsResponse,
  type SseStreamOptions,
  sseResponse,
  sseTransport,
} from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { formatSseCursor, formatSseFrame } from '../../../src/wire/sse/index.ts'
import { controlText, cursorText, eventText, snapshotText } from '../../support/client/server.ts'
import { passWithTurns } from '../../support/clock.ts'
import { useConsole } from '../../support/console.ts'
import { type Handler, Recording } from '../../support/http/channels.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { ENDPOINT, REPLAYED, scripted } from '../scripted.ts'

const printed = useConsole()
afterEach(() => void vi.unstubAllGlobals())

const HEARTBEATS = ': heartbeat 8000\n\n'

function busOf(...types: string[]): EventBus {
  const bus = new EventBus({ epoch: 'e1' })
  for (const type of types) bus.publish({ type })
  return bus
}

const ticks = (count: number) => busOf(...Array(count).fill('tick'))

/** A route behind a proxy that drops the cursor. */
function dropping(bus: EventBus, options?: SseStreamOptions) {
  return faultyFetch((request) => {
    request.headers.delete('last-event-id')
    return sseResponse(bus, request, options)
  })
}

/** Event IDs and resync reasons. */
const shown = ({ frames }: Recording) =>
  frames.flatMap<unknown>(({ id, type, data }) =>
    type === 'state_resync_required' ? [(data as { reason: string }).reason] : (id ?? []),
  )

/** Reads from `e1:1`, and waits until the response has begun. */
async function read(options: ConnectBusOptions): Promise<Recording> {
  const reader = new Recording(connectBus(ENDPOINT, { lastEventId: 'e1:1', ...options }))
  await passWithTurns(1)
  return reader
}

async function watch(options: ConnectBusOptions): Promise<unknown[]> {
  const calls: unknown[] = []
  const onReset = () => calls.push('reset')
  const onStatus = (status: string) => calls.push(status)
  onTestFinished(watchBus(ENDPOINT, { lastEventId: 'e1:1', ...options, onReset, onStatus }))
  await passWithTurns(1)
  return calls
}

describe.each([
  { path: 'a stream', client: {}, route: {} },
  { path: 'a stream with bare IDs', client: { lastEventId: 1 }, route: { cursor: 'id' } },
  { path: 'polls', client: { longPolling: true }, route: {} },
  { path: 'polls without heartbeats', client: { longPolling: true }, route: { heartbeatMs: 0 } },
] as const)('behind a proxy that drops the cursor, on $path', ({ client, route }) => {
  test('connectBus yields one resync for the missed events, and prints the cause', async () => {
    const bus = ticks(3)
    const reader = await read({ ...client, fetch: dropping(bus, route) })
    bus.publish({ type: 'tick' })
    await passWithTurns(1000)
    expect(shown(reader)).toEqual(['invalid_cursor', 4])
    expect(reader.frames[0]?.data).toMatchObject({ lastDeliveredId: 1, earliestAvailableId: 4 })
    expect(printed).toEqual([expect.stringContaining('A proxy must forward')])
  })

  test.each([
    { events: 1, calls: ['connecting', 'live'] },
    { events: 2, calls: ['connecting', 'reset', 'live'] },
  ])('watchBus calls $calls on a bus with $events events', async ({ events, calls }) => {
    expect(await watch({ ...client, fetch: dropping(ticks(events), route) })).toEqual(calls)
    expect(printed).toHaveLength(events - 1)
  })
})

describe('behind a proxy that drops the cursor', () => {
  test('a finished job that is read from 0 does not look empty', async () => {
    const bus = ticks(2)
    bus.end()
    const reader = await read({ lastEventId: 0, fetch: dropping(bus) })
    expect([shown(reader), reader.outcome]).toEqual([['invalid_cursor'], 'done'])
  })

  test('another epoch is one gap, after which watchBus is live', async () => {
    const options = { lastEventId: 'e0:1', fetch: dropping(ticks(3)) }
    expect(shown(await read(options))).toEqual(['epoch_reset'])
    expect(await watch(options)).toEqual(['connecting', 'reset', 'live'])
  })

  test('a route that replays from before the cursor leaves no gap', async () => {
    expect(shown(await read({ fetch: dropping(ticks(3), { from: 'earliest' }) }))).toEqual([2, 3])
  })

  test.each([
    { name: 'is live if it has missed nothing', events: 1, hasSnapshot: false, end: [1, 'live'] },
    { name: 'gets a snapshot', events: 3, hasSnapshot: true, end: [3, 'live'] },
    { name: 'fails if it cannot get a snapshot', events: 3, hasSnapshot: false, end: [1, 'closed'] },
  ])('a store $name', async ({ events, hasSnapshot, end }) => {
    const snapshot = hasSnapshot ? () => ({ data: events, lastEventId: events }) : undefined
    const fetch = dropping(ticks(events), { snapshot })
    const store = createStore(ENDPOINT, { fetch, lastEventId: 'e1:1', initial: 1, reduce: (n) => n + 1 })
    onTestFinished(store.close)
    await passWithTurns(5000)
    expect([store.getSnapshot(), store.status]).toEqual(end)
  })
})

describe('a resume that begins with a cursor block is no gap', () => {
  const filter = ({ type }: BusEvent) => type === 'tick'
  const block = (frame: Frame) => formatSseFrame(frame, { epoch: 'e1' })
  const FORMATS: Record<string, SseStreamOptions> = {
    'the default format': { filter },
    'a format without control frames': {
      format: (frame) => (frame.type === 'tick' ? block(frame) : undefined),
    },
    'a format that renames control frames': {
      filter,
      format: (frame) => (frame.id ? block(frame) : `event: bus.${frame.type}\ndata: {}\n\n`),
    },
    'a format that writes cursor blocks': {
      cursorBlocks: false,
      format: (frame) =>
        frame.type === 'hidden' ? formatSseCursor({ id: frame.id as number, epoch: 'e1' }) : block(frame),
    },
    'a format that writes only the ID of a hidden event': {
      format: (frame) => (frame.type === 'hidden' ? `id: e1:${frame.id}\n\n` : block(frame)),
    },
  }

  async function expectResume(route: (bus: EventBus) => Handler, options?: ConnectBusOptions) {
    const bus = busOf('tick', 'hidden', 'hidden')
    const reader = await read({ ...options, fetch: faultyFetch(route(bus)) })
    bus.publish({ type: 'tick' })
    await passWithTurns(1000)
    expect([shown(reader), printed]).toEqual([[4], []])
  }

  describe.each([false, true])('with longPolling: %s', (longPolling) => {
    test.each(Object.entries(FORMATS))('in %s', (_, options) =>
      expectResume((bus) => (request) => sseResponse(bus, request, options), { longPolling }),
    )
  })

  test('at a heartbeat in a slow replay', async () => {
    let delayMs = 0
    const delay = () => new Promise<void>((resolve) => (delayMs ? setTimeout(resolve, delayMs) : resolve()))
    const server = new MemoryServer({ delay, pageSize: 1 })
    const writer = await createLogBus(server.log())
    for (const type of ['tick', 'hidden', 'hidden', 'tick']) await writer.publish({ type })
    await writer.close()
    const bus = await createLogBus(server.log())
    onTestFinished(() => bus.close())
    delayMs = 1000
    const fetch = faultyFetch((request) => sseResponse(bus, request, { filter, heartbeatMs: 500 }))
    const reader = await read({ fetch, lastEventId: `${bus.epoch}:1` })
    for (let step = 0; step < 20; step++) await passWithTurns(500)
    delayMs = 0
    expect([shown(reader), printed]).toEqual([[4], []])
  })

  test('on sseTransport', () =>
    expectResume((bus) => (request) => {
      const { transport, response } = sseTransport(request, { epoch: 'e1' })
      void transport.cursor?.(3)
      void bus
        .subscribe()
        .next()
        .then(({ value }) => transport.send(value, value?.id))
      return response
    }))

  test('on a channel', async () => {
    const source = { bus: busOf('tick', 'hidden'), filter }
    const fetch = faultyFetch((request) => channelsResponse(() => source, request))
    const channel = connectChannels(ENDPOINT, { fetch }).channel('room')
    const reader = new Recording(connectBus(channel, { lastEventId: 'e1:1' }))
    await passWithTurns(1)
    expect([shown(reader), printed]).toEqual([[], []])
  })

  test.each([
    ['a resync', controlText('state_resync_required', { reason: 'ring_evicted' }), ['ring_evicted']],
    ['a snapshot without an ID', controlText('snapshot', {}), []],
    ['an event that is too large', eventText(2, 'e1', 'x'.repeat(200)), ['too_large']],
  ])('after %s', async (_, text, expected) => {
    const { server, reader } = scripted({ lastEventId: 'e1:1', maxBufferSize: 100 })
    await server.send(HEARTBEATS, text, cursorText('e1:5'))
    expect([shown(reader), printed]).toEqual([expected, []])
  })

  test.each([
    ['states no heartbeat', ''],
    ['puts the time into its later heartbeats', `${REPLAYED}: heartbeat 1800000000000\n\n`],
  ])('on a route that %s', async (_, text) => {
    const { server, reader } = scripted({ lastEventId: 'e1:1' })
    await server.send(text, cursorText('e1:5'))
    expect([shown(reader), printed]).toEqual([[], []])
  })
})

describe('a page on another origin', () => {
  async function hintsFor(text: string, options: ConnectBusOptions = {}, origin = 'http://page.test') {
    vi.stubGlobal('location', new URL(origin))
    const { server, reader } = scripted({ lastEventId: 'e1:1', ...options })
    await server.send(text)
    expect([shown(reader).includes('invalid_cursor'), server.requests.length]).toEqual([false, 1])
    return printed
  }

  test.each([
    ['an event', eventText(3)],
    ['a cursor block', cursorText('e1:2')],
    ['replay_complete', `id: e1:2\n${REPLAYED}`],
    ['the event after replay_complete', REPLAYED + eventText(3)],
  ])('prints a hint if the first ID, on %s, skips ahead', async (_, text) => {
    expect(await hintsFor(text)).toEqual([expect.stringContaining('?lastEventId=')])
  })

  test.each([
    ['only a later ID skips', eventText(2) + eventText(5)],
    ['a cursor block repeats the cursor', cursorText('e1:1')],
    ['the server has reported the gap', controlText('state_resync_required', {}) + eventText(5)],
    ['a snapshot comes first', snapshotText('e1:5', {})],
    ['the epoch has changed', eventText(5, 'e2')],
    ["the server is this package's", HEARTBEATS + eventText(5)],
  ])('prints no hint if %s', async (_, text) => {
    expect(await hintsFor(text)).toEqual([])
  })

  test('prints no hint with cursorParam, or on its own origin', async () => {
    expect(await hintsFor(eventText(5), { cursorParam: 'lastEventId' })).toEqual([])
    expect(await hintsFor(eventText(5), {}, ENDPOINT)).toEqual([])
  })
})
