import * as fc from 'fast-check'
import { Hono } from 'hono'
import { streamSSE } from 'hono/streaming'
import { describe, expect, test, vi } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import { type BusEvent, type EventBus, followBus } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { type SseStreamOptions, sseResponse } from '../../src/server/web/index.ts'
import { checkEndpoint } from '../../src/testing/index.ts'
import { parseCursor } from '../../src/wire/last-event-id/index.ts'
import { formatSseFrame } from '../../src/wire/sse/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { type Flaws, fetchRoute, nodeRoute } from './planted.ts'
import { counter } from './subjects.ts'

vi.setConfig({ testTimeout: PROPERTY_TIMEOUT })

const lenient = { ...runs(10), timeout: 10_000, strict: false }
const strict = { ...lenient, strict: true }
/** For bugs that show as something that never comes, for which a check waits half of this. */
const impatient = { ...strict, numRuns: 1, timeout: 3000 }

const KINDS = [
  ['fetch', fetchRoute],
  ['Node', nodeRoute],
] as const

describe.concurrent.each(KINDS)('only strict waits in vain for a %s handler that', (_, route) => {
  test.each<[Flaws, string, RegExp]>([
    [{ sendsNoCursor: true }, 'silent_gap', /Send it a cursor.*event 1 is missing/s],
    [{ staysSubscribed: true }, 'mismatch', /must end the subscription.*still has 5 subscribers/s],
  ])('has %o', async (flaws, code, message) => {
    await checkEndpoint(route(flaws), lenient)
    await expect(checkEndpoint(route(flaws), impatient)).rejects.toMatchObject({
      code,
      message: expect.stringMatching(message),
    })
  })
})

describe.each(KINDS)('a %s handler', (_, route) => {
  test.each<[Flaws, string, RegExp]>([
    [{ ignoresEpoch: true }, 'silent_gap', /Put the epoch in each ID.*announced the restart/s],
    [{ hidesEnd: true }, 'mismatch', /stream_ended or a 204.*closes without stream_ended/s],
    [{ keepsLast: 100 }, 'silent_gap', /A long replay.*publish 8000 events.*event 1 is missing/s],
    [{ keepsFirst: 256 }, 'silent_gap', /A long replay.*event 257 is missing/s],
    [{ keepsLast: 1000 }, 'silent_gap', /A long replay.*event 1 is missing/s],
    [{ maxLag: 1000 }, 'silent_gap', /or a burst.*publish 2000 events.*event 2 is missing/s],
  ])('with %o fails only with strict', async (flaws, code, message) => {
    await checkEndpoint(route(flaws), lenient)
    await expect(checkEndpoint(route(flaws), { ...strict, numRuns: 1 })).rejects.toMatchObject({
      code,
      message: expect.stringMatching(message),
    })
  })

  test('that announces its cap passes', () =>
    checkEndpoint(route({ keepsLast: 100, announcesCap: true }), strict))
})

describe('strict passes', () => {
  const isForAnn = ({ data }: BusEvent) => data === 'ann'
  const events = fc.array(
    fc.record({ type: fc.constant('mail'), data: fc.constantFrom('ann', 'bob', 'eve') }),
  )

  describe.each<[string, (bus: EventBus) => SseStreamOptions, object]>([
    ['its defaults', () => ({}), {}],
    ['a projection', (bus) => ({ snapshot: createProjection(bus, counter) }), { state: counter }],
    ['a filter', () => ({ filter: isForAnn }), { filter: isForAnn, events }],
  ])('with %s', (_, optionsFor, expectations) => {
    test('sseResponse', () =>
      checkEndpoint(
        (bus) => {
          const options = optionsFor(bus)
          return (request) => sseResponse(bus, request, options)
        },
        { ...strict, ...expectations },
      ))

    test('serveSse', () =>
      checkEndpoint(
        (bus) => {
          const options = optionsFor(bus)
          return (req, res) => serveSse(bus, req, res, options)
        },
        { ...strict, ...expectations },
      ))
  })
})

describe.concurrent('strict fails a route that', () => {
  test('listens for the disconnect only after an await', () =>
    expect(
      checkEndpoint(
        (bus) => async (req, res) => {
          await new Promise(setImmediate)
          await nodeRoute()(bus)(req, res)
        },
        impatient,
      ),
    ).rejects.toThrow(/disconnect while the handler runs.*still has 5 subscribers/s))

  test('keeps its response open after the end', () =>
    expect(
      checkEndpoint(
        (bus) => (req, res) =>
          nodeRoute({ hidesEnd: true })(bus)(req, Object.assign(res, { end: () => res })),
        impatient,
      ),
    ).rejects.toThrow('stays open without stream_ended'))
})

test('strict must be a boolean', () =>
  expect(checkEndpoint(fetchRoute(), { strict: 'yes' as never })).rejects.toThrow('strict must'))

test.each([
  ['end', 'silent_gap', /will not reconnect, but it lacks events/],
  ['resume', 'mismatch', /close the bus.*bus.end\(\) was not called/s],
] as const)(
  'only strict fails a route that reports the end after any loop with onEvicted: %s',
  async (onEvicted, code, message) => {
    const route = (bus: EventBus) =>
      new Hono().get('/events', (context) =>
        streamSSE(context, async (stream) => {
          const cursor = parseCursor(context.req.header('last-event-id'))
          const frames = bus.subscribe({ lastEventId: cursor?.id, epoch: cursor?.epoch, onEvicted })
          stream.onAbort(() => void frames.return())
          for await (const frame of frames) {
            if (frame.type !== 'client_evicted')
              await stream.write(formatSseFrame(frame, { epoch: frames.epoch }))
          }
          await stream.writeSSE({ event: 'stream_ended', data: '{}' })
        }),
      ).fetch
    await checkEndpoint(route, lenient)
    await expect(checkEndpoint(route, strict)).rejects.toMatchObject({
      code,
      message: expect.stringMatching(message),
    })
  },
)

describe('a route that sends each item of followBus', () => {
  const route = (idOf: (cursor: string, isEvent: boolean) => string) => (bus: EventBus) =>
    new Hono().get('/events', (context) =>
      streamSSE(context, async (stream) => {
        const items = followBus(bus, { cursor: context.req.header('last-event-id') })
        stream.onAbort(() => void items.return())
        try {
          for await (const { cursor, frame } of items) {
            await stream.writeSSE({ id: idOf(cursor, frame.id !== undefined), data: JSON.stringify(frame) })
          }
          await stream.writeSSE({ event: 'stream_ended', data: '{}' })
        } catch {
          // The check has closed the bus.
        }
      }),
    ).fetch

  test('passes with the cursor as its ID', () =>
    checkEndpoint(
      route((cursor) => cursor),
      strict,
    ))

  test.each([1, -1])('fails if the ID of a control frame is off by %i', async (offset) => {
    const shifted = (cursor: string, isEvent: boolean) =>
      isEvent ? cursor : cursor.replace(/\d+$/, (id) => `${Math.max(0, Number(id) + offset)}`)
    await expect(checkEndpoint(route(shifted), lenient)).rejects.toMatchObject({ code: 'altered' })
  })
})
