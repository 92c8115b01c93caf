import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { connectBus } from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { type ChannelResolver, type ChannelSource, channelsResponse } from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { range } from '../../support/bus/frames.ts'
import { pass } from '../../support/clock.ts'
import { buffering, ChannelSite, Recording } from '../../support/http/channels.ts'

let site: ChannelSite
beforeEach(() => {
  vi.useFakeTimers()
  site = new ChannelSite()
})
afterEach(() => void vi.useRealTimers())

const model = { initial: 'nothing', reduce: (state: string) => state }
const delayed = <T>(ms: number, value: T) => new Promise<T>((resolve) => setTimeout(resolve, ms, value))
const hanging = () => new Promise<never>(() => {})
const state = { data: 'state', lastEventId: 0 }

function respond(resolve: ChannelResolver, count = 1): Promise<Response> {
  const body = JSON.stringify(range(1, count).map((n) => [`${n}`]))
  return channelsResponse(resolve, new Request('http://test/', { method: 'POST', body }), {
    stallTimeoutMs: 0,
  })
}

const connect = (longPolling: boolean) =>
  site.connect(longPolling ? { longPolling, fetch: faultyFetch(buffering(site.handle)) } : {})

test('a client that stops reading stops the loading of snapshots', async () => {
  const snapshot = vi.fn(() => delayed(1000, { data: 'x'.repeat(100_000), lastEventId: 0 }))
  const { body } = await respond((name) => ({ bus: site.rooms.get(name), snapshot }), 200)
  const reader = (body as ReadableStream).getReader()
  for (let n = 0; n < 5; n++) void reader.read()
  await pass(50_000)
  expect(snapshot.mock.calls.length).toBeGreaterThan(0)
  expect(snapshot.mock.calls.length).toBeLessThan(40)
  await reader.cancel()
  await pass(1000)
  expect([site.rooms.stats().subscribers, vi.getTimerCount()]).toEqual([0, 0])
})

describe.each([false, true])('with longPolling: %s', (longPolling) => {
  test('snapshots that hang do not keep the others from loading', async () => {
    site.resolve = (name) => ({ bus: site.rooms.get(name), snapshot: name === '21' ? () => state : hanging })
    const events = connect(longPolling)
    const stores = range(1, 21).map((n) => createStore(events.channel(`${n}`), model))
    await pass(longPolling ? 7000 : 2000)
    expect(stores.at(-1)?.status).toBe('live')
  })

  test('channels that wait for their turn are loaded once each, without a retry', async () => {
    const snapshot = vi.fn(() => delayed(2000, state))
    const onRetry = vi.fn()
    site.resolve = (name) => ({ bus: site.rooms.get(name), snapshot })
    const events = connect(longPolling)
    const stores = range(1, 200).map((n) => createStore(events.channel(`${n}`), { ...model, onRetry }))
    await pass(longPolling ? 40_000 : 20_000)
    expect(new Set(stores.map(({ status }) => status))).toEqual(new Set(['live']))
    expect([snapshot.mock.calls.length, onRetry.mock.calls.length]).toEqual([200, 0])
  })

  test.each([12_000, 55_000])('a snapshot of %i ms arrives next to a busy channel', async (ms) => {
    site.resolve = (name) => ({
      bus: site.rooms.get(name),
      snapshot: name === 'slow' ? () => delayed(ms, state) : undefined,
    })
    const events = connect(longPolling)
    const busy = new Recording(connectBus(events.channel('busy'), { lastEventId: 0 }))
    const store = createStore(events.channel('slow'), model)
    for (const _ of range(1, 100)) {
      site.say('busy')
      await pass(1000)
    }
    expect([store.status, busy.data.length]).toEqual(['live', 100])
  })

  test('a replay from memory does not wait for snapshots that hang', async () => {
    site.resolve = (name) => ({ bus: site.rooms.get(name), snapshot: hanging })
    site.say('resumed')
    const events = connect(longPolling)
    for (const n of range(1, 40)) createStore(events.channel(`${n}`), model)
    const resumed = new Recording(connectBus(events.channel('resumed'), { lastEventId: 0 }))
    await pass(longPolling ? 15_000 : 100)
    expect(resumed.data).toEqual(['resumed'])
  })
})

test('a poll that gives up on slow channels does not fail those that were queued behind them', async () => {
  const onError = vi.fn()
  site.options = { onError }
  site.resolve = (name) => ({
    bus: site.rooms.get(name),
    snapshot: name === 'busy' ? undefined : name === 'last' ? () => state : hanging,
  })
  site.say('busy')
  const events = connect(true)
  connectBus(events.channel('busy'), { lastEventId: 0 })
  const stores = [...range(1, 32), 'last'].map((name) => createStore(events.channel(`${name}`), model))
  await pass(40_000)
  expect(onError.mock.calls.map(([, name]) => name)).not.toContain('last')
  expect(stores.at(-1)?.status).toBe('live')
})

test('a snapshot that has timed out does not hold up every later poll for a minute', async () => {
  site.resolve = (name) => ({ bus: site.rooms.get(name), snapshot: name === 'slow' ? hanging : undefined })
  const events = connect(true)
  const codes: unknown[] = []
  connectBus(events.channel('busy'), { lastEventId: 0 })
  createStore(events.channel('slow'), {
    ...model,
    onRetry: ({ error }) => codes.push((error as { code?: unknown }).code),
  })
  for (const _ of range(1, 200)) {
    site.say('busy')
    await pass(1000)
  }
  expect(codes.slice(0, 4)).toEqual(['channel_failed', 'channel_failed', 'snapshot_failed', 'channel_failed'])
})

describe('`onClose` is called once for a source that is never opened', () => {
  const failure = () => Promise.reject(new Error('down'))
  type Hooks = Pick<ChannelSource, 'onClose'>
  test.each<[string, (hooks: Hooks) => ReturnType<ChannelResolver>, number]>([
    [
      'the client leaves before the resolver returns',
      (hooks) => delayed(500, { bus: new EventBus(), ...hooks }),
      100,
    ],
    [
      'the client leaves before the bus is open',
      (hooks) => ({ bus: delayed(500, new EventBus()), ...hooks }),
      100,
    ],
    [
      'the bus fails after the client has left',
      (hooks) => delayed(500, 0).then(() => ({ bus: failure(), ...hooks })),
      100,
    ],
    ['the bus fails', (hooks) => ({ bus: failure(), ...hooks }), 1000],
    ['the bus never opens', (hooks) => ({ bus: new Promise(() => {}), ...hooks }), 11_000],
    ['the resolver is too late', (hooks) => delayed(12_000, { bus: new EventBus(), ...hooks }), 11_000],
    ['it has no bus', (hooks) => hooks as ChannelSource, 1000],
    ['it has an invalid option', (hooks) => ({ bus: new EventBus(), maxQueued: -1, ...hooks }), 1000],
  ])('because %s', async (_, resolve, leaveAfterMs) => {
    const onClose = vi.fn()
    const { body } = await respond(() => resolve({ onClose }))
    await pass(leaveAfterMs)
    await body?.cancel()
    await pass(20_000)
    expect(onClose).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ frames: 0, bytes: 0 }))
  })
})
