/** The rules of postponed writes, on every endpoint. The clock is fake and stands still, so none of this can depend on a timer. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { serveChannels } from '../../../src/server/node/index.ts'
import { formatSseFrame } from '../../../src/wire/sse/index.ts'
import { range } from '../../support/bus/frames.ts'
import {
  type Client,
  connect,
  ENDPOINTS,
  type Endpoint,
  exchangeOf,
  nextTurn,
  type Options,
  post,
} from '../../support/http/crowd.ts'
import { until } from '../../support/until.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const CROWD = 40

interface Room {
  bus: EventBus
  stop: AbortController
  clients: Client[]
}
type Ending = [name: string, end: (room: Room) => unknown, options?: Options]

const ENDINGS: Ending[] = [
  ['bus.close({ drain: false })', ({ bus }) => bus.close({ drain: false })],
  ['bus.close() without a timeout', ({ bus }) => bus.close(), { closeTimeoutMs: 0 }],
  ['an abort', ({ stop }) => stop.abort({ code: 'gone', error: 'logged out' })],
  ['a handover', () => vi.advanceTimersByTime(4999), { maxDurationMs: 5000 }],
]
const NODE_ENDINGS: Ending[] = [
  ['res.end(text)', ({ clients }) => clients.map(({ res }) => res?.end('event: bye\ndata:\n\n'))],
  ['res.destroy()', ({ clients }) => clients.map(({ res }) => res?.destroy())],
]

/** The distinct sequences of events and control frames that the clients get. The last event is published in the tick of the ending. */
async function play(serve: Endpoint, size: number, [, end, options]: Ending): Promise<string[]> {
  const bus = new EventBus()
  const stop = new AbortController()
  const clients = await connect(serve, bus, size, { ...options, signal: stop.signal })
  await post(bus, 10)
  expect(clients.some(({ numbers }) => numbers.length < 10)).toBe(size === CROWD)
  bus.publish({ type: 'said', data: { n: 11 } })
  end({ bus, stop, clients })
  await until(() => clients.every(({ closedBy }) => closedBy))
  await nextTurn()
  return [
    ...new Set(
      clients.map(({ text }) => `${text.match(/(?<="n":)\d+|(?<=^event: )(?!said|cursor|channel).*/gm)}`),
    ),
  ]
}

describe.each(Object.entries(ENDPOINTS))('%s', (name, serve) => {
  it.each(name.startsWith('serve') ? [...ENDINGS, ...NODE_ENDINGS] : ENDINGS)(
    'gives a crowd the same frames as one client before %s',
    async (...ending) => {
      const alone = await play(serve, 1, ending)
      expect(alone[0]).toContain(`${range(1, 10)}`)
      expect(await play(serve, CROWD, ending)).toEqual(alone)
    },
  )

  it('writes to a few clients at once, however busy their room is', async () => {
    const bus = new EventBus()
    const clients = await connect(serve, bus, 10)
    await post(bus, 100)
    expect(clients.map(({ writes }) => writes)).toEqual(Array(10).fill(100))
  })

  it('takes a burst that fits the queue, on top of postponed events', async () => {
    const bus = new EventBus({ ringSize: 0 })
    const clients = await connect(serve, bus, CROWD)
    await post(bus, 120)
    for (const n of range(121, 310)) bus.publish({ type: 'said', data: { n } })
    await until(() => clients.every(({ numbers }) => numbers.length === 310))
    expect(bus.stats()).toMatchObject({ warned: 0, evicted: 0, resyncs: 0 })
  })

  it('runs callbacks in the async context of their request', async () => {
    const user = new AsyncLocalStorage<string>()
    const seen = new Set()
    const bus = new EventBus()
    const options: Options = {
      filter: () => !!seen.add(user.getStore()),
      format: (frame) => seen.add(user.getStore()) && formatSseFrame(frame),
    }
    const clients = await user.run('reader', () => connect(serve, bus, CROWD, options))
    await user.run('publisher', () => post(bus, 10))
    await until(() => clients.every(({ numbers }) => numbers.length === 10))
    user.disable()
    expect([...seen]).toEqual(['reader'])
  })
})

it('keeps the postponed events of each channel in that channel, and in order', async () => {
  const rooms = [new EventBus(), new EventBus()] as const
  const serve: Endpoint = (client) =>
    serveChannels(
      (name) => ({ bus: rooms[name === 'a' ? 0 : 1] }),
      ...exchangeOf(client, '/?channels=[["a"],["b"]]'),
    )
  const clients = await connect(serve, rooms[0], CROWD)
  for (let round = 0; round < 5; round++) for (const bus of rooms) await post(bus, 2)
  for (const { res } of clients) res?.end()
  await nextTurn()
  for (const { text } of clients) {
    const ids: string[][] = [[], []]
    let position = NaN
    for (const [, selected, id] of text.matchAll(/^event: channel\ndata: (\d+)|^id: (.*)\nevent: said/gm)) {
      if (id) ids[position]?.push(id)
      else position = Number(selected)
    }
    expect(ids).toEqual(rooms.map(({ epoch }) => range(1, 10).map((id) => `${epoch}:${id}`)))
  }
})

it('writes the postponed events of its channels before the signal of a response ends it', async () => {
  const serve: Endpoint = (client, bus, { signal, onClose }) =>
    serveChannels(() => ({ bus, onClose }), ...exchangeOf(client), { signal })
  const ending: Ending = ['an abort', ({ stop }) => stop.abort()]
  expect(await play(serve, CROWD, ending)).toEqual([`${range(1, 10)}`])
})
