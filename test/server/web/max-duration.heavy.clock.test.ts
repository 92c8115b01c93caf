import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { connectBus } from '../../../src/client/index.ts'
import { EventBus } from '../../../src/index.ts'
import { SessionRegistry } from '../../../src/server/session/index.ts'
import {
  channelsResponse,
  type SseStreamOptions,
  sseResponse,
  sseTransport,
} from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { parseCursor } from '../../../src/wire/last-event-id/index.ts'
import { range } from '../../support/bus/frames.ts'
import { pass } from '../../support/clock.ts'
import { Recording } from '../../support/http/channels.ts'

let bus: EventBus
beforeEach(() => {
  vi.useFakeTimers()
  bus = new EventBus()
})
afterEach(() => void vi.useRealTimers())

const request = () => new Request('http://test/?channels=[["a"]]')

describe.each([
  ['sseResponse', async (options: SseStreamOptions) => sseResponse(bus, request(), options)],
  ['channelsResponse', (options: SseStreamOptions) => channelsResponse(() => ({ bus }), request(), options)],
])('`maxDurationMs` of %s', (_, respond) => {
  test('ends responses at different times, all before the limit', async () => {
    const texts = range(1, 40).map(async () => (await respond({ maxDurationMs: 10_000 })).text())
    await pass(7499)
    expect(bus.subscriberCount).toBe(40)
    await pass(750)
    expect([0, 40]).not.toContain(bus.subscriberCount)
    await pass(751)
    expect(bus.subscriberCount).toBe(0)
    for (const text of texts) expect(await text).toMatch(/\n\n: handover done\n\n$/)
  })

  test('has no default on a host that pipes with a signal', async () => {
    void (await respond({})).body?.pipeTo(new WritableStream(), { signal: new AbortController().signal })
    await pass(120_000)
    expect(bus.subscriberCount).toBe(1)
  })

  test.each([-1, 1.5, Number.NaN, '5', null])('refuses %j', async (maxDurationMs) => {
    await expect(respond({ maxDurationMs } as SseStreamOptions)).rejects.toThrow(/maxDurationMs/)
  })
})

test.each([false, true])(
  'a limit that no snapshot can meet does not cause a flood of requests (longPolling: %s)',
  async (longPolling) => {
    const snapshot = vi.fn(() => new Promise<never>(() => {}))
    const fetch = faultyFetch((request) => sseResponse(bus, request, { snapshot, maxDurationMs: 10 }))
    new Recording(connectBus('/', { fetch, longPolling }))
    await pass(900)
    expect(snapshot).toHaveBeenCalledTimes(4)
  },
)

test('a stream that cannot be resumed ends without a handover', async () => {
  const text = sseResponse(bus, request(), { maxDurationMs: 1000, cursor: false }).text()
  await pass(1000)
  expect(await text).not.toContain('handover')
})

test.each([undefined, 0])(
  'the transport of a session is handed over unnoticed (cursor: %s)',
  async (lastEventId) => {
    const sessions = new SessionRegistry()
    onTestFinished(() => void sessions.closeAll())
    const session = sessions.create({ id: 's', bus })
    let requestCount = 0
    const fetch = faultyFetch((request) => {
      const cursor = parseCursor(request.headers.get('last-event-id'))
      const { transport, response } = sseTransport(request, { epoch: bus.epoch, maxDurationMs: 1000 })
      session.attach(transport, { lastEventId: cursor?.id, epoch: cursor?.epoch })
      requestCount++
      return response
    })
    const onRetry = vi.fn()
    const reader = new Recording(connectBus('/events', { fetch, onRetry, lastEventId }))
    await pass(0)
    for (const _ of range(1, 10)) {
      bus.publish({ type: 'note' })
      await pass(500)
    }
    expect(reader.shown).toEqual([...(lastEventId === 0 ? ['replay_complete'] : []), ...range(1, 10)])
    expect(onRetry).not.toHaveBeenCalled()
    expect(requestCount).toBeGreaterThan(5)
  },
)
