/** On every kind of route, the reason why a client gets no state reaches `onError`, and a refused client is counted. */

import { describe, expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { type BusLike, BusRegistry, EventBus } from '../../../src/index.ts'
import { serveChannels, serveSse } from '../../../src/server/node/index.ts'
import { channelsResponse, type SseStreamOptions, sseResponse } from '../../../src/server/web/index.ts'
import { useConsole } from '../../support/console.ts'
import { serve } from '../../support/http/server.ts'
import { busLike } from '../../support/http/surfaces.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { until } from '../../support/until.ts'

const printed = useConsole()

type Options = Pick<SseStreamOptions, 'snapshot' | 'from' | 'onError'>

/** Resolves when the response has ended. */
type Route = (bus: BusLike, options: Options, query: string) => Promise<unknown>

async function overHttp(query: string, handler: Parameters<typeof serve>[0]): Promise<void> {
  const server = await serve(handler)
  server.connect({ path: `/?${query}` })
  await (await server.exchange()).done
}

const CHANNEL = `channels=${encodeURIComponent('[["room"]]')}`

const SERVERS: Record<string, Route> = {
  serveSse: (bus, options, query) => overHttp(query, (req, res) => serveSse(bus, req, res, options)),
  sseResponse: (bus, options, query) =>
    sseResponse(bus, new Request(`http://host/?${query}`), options).text(),
  serveChannels: (bus, { onError, ...source }, query) =>
    overHttp(`${CHANNEL}&${query}`, (req, res) =>
      serveChannels(() => ({ bus, ...source }), req, res, { onError }),
    ),
  async channelsResponse(bus, { onError, ...source }, query) {
    const request = new Request(`http://host/?${CHANNEL}&${query}`)
    return (await channelsResponse(() => ({ bus, ...source }), request, { onError })).text()
  },
}

const ROUTES = Object.entries(SERVERS).flatMap(([server, route]) =>
  ['', 'ssePoll=0'].map((query) => ({
    name: query ? `a poll of ${server}` : server,
    request: (bus: BusLike, options: Options = {}) => route(bus, options, query),
    channelName: /channels/i.test(server) ? ['room'] : [],
  })),
)

function fail(): never {
  throw new Error('broken')
}

const BROKEN = { message: 'broken' }

const FAILURES: [name: string, snapshotOf: (bus: EventBus) => Options['snapshot'], error: object][] = [
  ['throws', () => fail, BROKEN],
  ['rejects', () => async () => fail(), BROKEN],
  ['is too old', () => () => ({ data: 1, lastEventId: 0 }), { code: 'snapshot_too_old' }],
  ['is not JSON', () => () => ({ data: 1n, lastEventId: 3 }), { name: 'TypeError' }],
  [
    'is a projection that is too old',
    (bus) => createProjection(bus, { initial: 0, reduce: fail }),
    { code: 'snapshot_too_old' },
  ],
  [
    'is a projection that is not JSON',
    (bus) => createProjection(bus, { initial: 0n, reduce: fail, load: () => ({ data: 1n, lastEventId: 3 }) }),
    { name: 'TypeError' },
  ],
]

/** Its first events are no longer retained. */
function busWith(onDiagnostic?: (diagnostic: { type: string }) => void): EventBus {
  const bus = new EventBus({ ringSize: 1, onDiagnostic })
  for (let n = 0; n < 3; n++) bus.publish({ type: 'tick' })
  return bus
}

describe.each(ROUTES)('$name', ({ request, channelName }) => {
  const calledWith = (error: object) => [[expect.objectContaining(error), ...channelName]]

  test.each(FAILURES)(
    'tells onError and onDiagnostic once of a snapshot that %s',
    async (_, snapshotOf, error) => {
      const [onError, onDiagnostic] = [vi.fn(), vi.fn()]
      const bus = busWith(onDiagnostic)
      await request(bus, { snapshot: snapshotOf(bus), onError })
      expect(onError.mock.calls).toEqual(calledWith(error))
      const reported = onDiagnostic.mock.calls.filter(([{ error }]) => error === onError.mock.calls[0]?.[0])
      expect(reported).toMatchObject([[{ type: 'callback_error' }]])
      expect(printed).toEqual([])
    },
  )

  test('tells onError of a snapshot that times out', async () => {
    const [onError, snapshot] = [vi.fn(), vi.fn(() => new Promise<never>(() => {}))]
    const ended = request(busWith(), { snapshot, onError })
    await until(() => snapshot.mock.calls.length > 0)
    await vi.advanceTimersByTimeAsync(60_000)
    await ended
    expect(onError.mock.calls).toEqual(calledWith({ code: 'snapshot_timed_out' }))
  })

  test('tells onError of a replay that the backend refuses', async () => {
    const server = new MemoryServer()
    const writer = await createLogBus(server.log())
    await writer.publish({ type: 'tick' })
    const read = () => Promise.reject(Object.assign(new Error('denied'), { code: 'denied' }))
    const bus = await createLogBus({ ...server.log(), read })
    const onError = vi.fn()
    await request(bus, { from: 'earliest', onError })
    await Promise.all([writer.close(), bus.close()])
    expect(onError.mock.calls).toEqual(calledWith({ code: 'denied' }))
    // The route has the failure of its stream. That the bus cannot read is for its operator.
    expect(printed).toEqual([expect.stringContaining('the backend is unavailable')])
  })

  test('prints the error only if neither handler exists', async () => {
    await request(busWith(), { snapshot: fail, onError() {} })
    await request(busLike(busWith(), {}), { snapshot: fail, onError() {} })
    await request(busWith(vi.fn()), { snapshot: fail })
    expect(printed).toEqual([])
    await request(busWith(), { snapshot: fail })
    expect(printed).toEqual([expect.stringContaining('Error: broken')])
  })

  test.each([undefined, fail])(
    'counts a client at maxSubscribers once, with the snapshot %o',
    async (snapshot) => {
      const rooms = new BusRegistry({ create: () => new EventBus({ maxSubscribers: 1 }) })
      const bus = rooms.get('room')
      bus.subscribe()
      await request(bus, { snapshot })
      expect([bus.stats().refused, rooms.stats().refused]).toEqual([1, 1])
      expect(printed).toEqual([])
    },
  )
})

test.each(['', 'ssePoll=0'])(
  'a registry counts each channel at maxBuses once, and none that the resolver refuses %s',
  async (query) => {
    const rooms = new BusRegistry({ maxBuses: 1 })
    rooms.get('taken')
    const onError = vi.fn()
    const request = new Request(`http://host/?channels=[["a"],["b"],["private"]]&${query}`)
    const resolve = (name: string) => name !== 'private' && { bus: rooms.get(name) }
    await (await channelsResponse(resolve, request, { onError })).text()
    expect(rooms.stats().refused).toBe(2)
    expect(onError.mock.calls).toMatchObject(['a', 'b'].map((name) => [{ code: 'bus_limit_exceeded' }, name]))
  },
)
