/** `checkEndpoint` on routes that query a database, or read their cursor from the URL. */

import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import type { BusEvent, EventBus } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { assertReplayInvariants, checkEndpoint } from '../../src/testing/index.ts'

const only = (path: string) => ({ seed: 1, timeout: 10_000, path })
const race = only('strict:race')

/** The latency of a query, which the check has to publish into. */
const roundTrip = () => new Promise((resolve) => setTimeout(resolve, 1))
const numberOf = ({ data }: BusEvent) => (data as { n: number }).n

interface Model<State> {
  initial: State
  reduce(state: State, event: BusEvent): State
}

/** `load` gets a query, which reads the state in the middle of its latency. */
function checkDatabase<State>(
  state: Model<State>,
  load: (bus: EventBus, query: () => Promise<State>) => Promise<{ data: unknown; lastEventId: number }>,
) {
  return checkEndpoint(
    (bus) => {
      const table = createProjection(bus, state)
      async function query() {
        await roundTrip()
        const { value } = table
        await roundTrip()
        return value as State
      }
      return (request) => sseResponse(bus, request, { snapshot: () => load(bus, query) })
    },
    { ...race, state },
  )
}

const idFirst = async ({ lastEventId }: EventBus, query: () => Promise<unknown>) => ({
  lastEventId,
  data: await query(),
})
const rows: Model<Record<string, number>> = {
  initial: {},
  reduce: (rows, event) => ({ ...rows, [numberOf(event) % 50]: numberOf(event) }),
}

describe('a snapshot that includes later events', () => {
  test('passes if they have absolute values', () => checkDatabase(rows, idFirst))

  test('passes if each member has its own query', () =>
    checkDatabase(
      { initial: { a: 0, b: 0 }, reduce: (_, event) => ({ a: numberOf(event), b: numberOf(event) }) },
      async ({ lastEventId }, query) => ({
        lastEventId,
        data: { a: (await query()).a, b: (await query()).b },
      }),
    ))

  test.each<[string, Model<number[]>['reduce']]>([
    ['applies them twice', (list, event) => [...list, numberOf(event)]],
    [
      'refuses them',
      (list, event) => {
        if (list.includes(numberOf(event))) throw new Error('the row exists')
        return [...list, numberOf(event)]
      },
    ],
  ])('fails if the reducer %s', (_, reduce) =>
    expect(checkDatabase({ initial: [], reduce }, idFirst)).rejects.toMatchObject({
      code: 'altered',
      message: expect.stringMatching(/already includes event \d+/),
    }),
  )

  test('fails in a recording', () => {
    const published = [1, 2].map((n) => ({ v: 1 as const, id: n, type: 'set', data: { n } }))
    const frames = [{ id: 1, type: 'snapshot', data: { 1: 1, 2: 2 } }, ...published.slice(1)]
    expect(() => assertReplayInvariants(frames, { published, state: rows })).toThrow(
      'the state after event 1',
    )
  })
})

describe('the race', () => {
  test('fails a snapshot that reads its ID after the query', () =>
    expect(
      checkDatabase(rows, async (bus, query) => ({ data: await query(), lastEventId: bus.lastEventId })),
    ).rejects.toMatchObject({
      code: 'altered',
      message: expect.stringContaining('a rerun may not fail again'),
    }))

  test('fails a route that loses events between its replay and its subscription', () =>
    expect(
      checkEndpoint(
        (bus) => async (req, res) => {
          await roundTrip()
          const missed = bus.subscribe({ lastEventId: Number(req.headers['last-event-id'] ?? 0) })
          const write = ({ id, data }: BusEvent) =>
            id && res.write(`id: ${id}\ndata: ${JSON.stringify(data)}\n\n`)
          res.writeHead(200, { 'content-type': 'text/event-stream' })
          for (let frame = missed.tryNext(); frame; frame = missed.tryNext()) write(frame as BusEvent)
          await missed.return()
          await roundTrip()
          for await (const frame of bus.subscribe()) write(frame as BusEvent)
        },
        race,
      ),
    ).rejects.toMatchObject({ code: 'silent_gap' }))

  test('passes a state that follows the bus in a loop', () =>
    checkEndpoint(
      (bus) => {
        let data = 0
        void (async () => {
          for await (const _ of bus.subscribe()) data++
        })()
        return async (req, res) => {
          for (let step = 0; step < 5; step++) await undefined
          return serveSse(bus, req, res, { snapshot: () => ({ data, lastEventId: bus.lastEventId }) })
        }
      },
      { ...race, state: { initial: 0, reduce: (count) => count + 1 } },
    ))
})

test('a hang names the event that never arrived', () =>
  expect(
    checkEndpoint(
      () => () => new Response(new ReadableStream(), { headers: { 'content-type': 'text/event-stream' } }),
      {
        seed: 1,
        timeout: 50,
        endOnFailure: true,
      },
    ),
  ).rejects.toThrow(/hung: .*\nEvent 1 never arrived/))

describe('cursorParam', () => {
  const parameters = {
    seed: 1,
    numRuns: 1,
    timeout: 10_000,
    events: fc.constant([{ type: 'tick', data: 1 }]),
  }
  const withQuery = { ...parameters, cursorParam: 'after' }
  const reading =
    (cursorOf: (header: string | null, query: string | null) => string | null) =>
    (bus: EventBus) =>
    (request: Request) => {
      const cursor = cursorOf(
        request.headers.get('last-event-id'),
        new URL(request.url).searchParams.get('after'),
      )
      return sseResponse(
        bus,
        new Request('http://localhost/', { headers: { 'last-event-id': cursor ?? '' } }),
      )
    }

  test('passes a fetch handler and a Node handler that read the header first', async () => {
    await checkEndpoint(
      reading((header, query) => header ?? query),
      withQuery,
    )
    await checkEndpoint(
      (bus) => (req, res) => serveSse(bus, req, res, { lastEventIdParam: 'after' }),
      withQuery,
    )
  })

  test.each([
    { route: reading((header) => header), code: 'silent_gap', path: 'cursorParam:query' },
    { route: reading((header, query) => query ?? header), code: 'duplicate', path: 'cursorParam:header' },
  ])('alone fails a route as $code in $path', async ({ route, ...error }) => {
    await checkEndpoint(route, parameters)
    await expect(checkEndpoint(route, withQuery)).rejects.toMatchObject(error)
    await expect(checkEndpoint(route, { ...withQuery, path: error.path })).rejects.toThrow('?after=')
  })

  test.each(['', 1])('must be a name, not %j', (cursorParam) =>
    expect(
      checkEndpoint(
        reading(() => null),
        { cursorParam } as never,
      ),
    ).rejects.toMatchObject({ code: 'invalid_argument' }),
  )
})
