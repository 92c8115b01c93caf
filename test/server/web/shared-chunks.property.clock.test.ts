/** A wrong chunk would send one user another's events. So each stream of a mixed room is compared with a model. */

import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { type BusEvent, type BusLike, EventBus, type Frame, type Subscription } from '../../../src/index.ts'
import { serveChannels, serveSse } from '../../../src/server/node/index.ts'
import { type SseStreamOptions, type StreamClosed, sseResponse } from '../../../src/server/web/index.ts'
import { range } from '../../support/bus/frames.ts'
import { nextTurn } from '../../support/http/crowd.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { busLike } from '../../support/http/surfaces.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { until } from '../../support/until.ts'

// Bulk transfers share a millisecond per turn. On a real clock, it could run out between a stream and its twin.
beforeEach(() => void vi.useFakeTimers({ toFake: ['performance', 'Date', 'setTimeout', 'clearTimeout'] }))
afterEach(() => void vi.useRealTimers())

/** Each list starts with several copies of its usual value, so that streams often have something in common. */
const usually = <const T>(usual: T, ...others: T[]) => fc.constantFrom(usual, usual, usual, ...others)

const readers = fc.record({
  endpoint: usually('serveSse', 'serveChannels', 'sseResponse'),
  /** The filter drops the events whose number is a multiple of this. */
  drops: usually(Infinity, 2, 3, 7),
  shape: usually('envelope', 'payload', 'no cursor', 'format', 'view a', 'view b'),
  isRedacted: usually(false, true),
  limits: usually({}, { maxQueued: 8 }, { maxQueued: 20 }),
  /** The step before which it connects, and the one during which it does not read. */
  joinsAt: usually(0, 1, 2),
  stallsAt: usually(-1, 0, 1),
  replays: fc.boolean(),
})
type Reader = typeof readers extends fc.Arbitrary<infer Value> ? Value : never

const plans = fc.record({
  byteLimits: fc.constantFrom({}, { maxRingBytes: 2 ** 24 }, { maxQueuedBytes: 20_000 }),
  room: fc.array(readers, { minLength: 3, maxLength: 10 }),
  /** For each step, the padding of each event in its burst. */
  bursts: fc.array(fc.array(usually(0, 500, 7000, 9000), { minLength: 1, maxLength: 20, size: 'max' }), {
    minLength: 3,
    maxLength: 4,
  }),
})

const numberOf = (frame: Frame) => (frame.data as { n: number }).n
const markOf = (n: number, { isRedacted }: Reader) =>
  isRedacted && n % 2 === 0 ? `hidden-${n}` : `said-${n}`

/** A bus whose subscriptions pass every frame through `change`. */
function wrapped(bus: EventBus, change: (frame: Frame) => Frame): BusLike {
  function subscribe(options: object): Subscription {
    const subscription = bus.subscribe(options)
    const [tryNext, receive] = [subscription.tryNext, subscription.receive].map((one) =>
      one.bind(subscription),
    )
    return Object.assign(subscription, {
      tryNext() {
        const frame = (tryNext as Subscription['tryNext'])()
        return frame && change(frame)
      },
      receive: ((resolve, reject) =>
        (receive as Subscription['receive'])(
          (result) => resolve(result.done ? result : { value: change(result.value), done: false }),
          reject,
        )) as Subscription['receive'],
    })
  }
  return busLike(bus, { subscribe }) as BusLike
}

/** A bus whose subscriptions have helpers with common names, which only their user may call. */
function withHelpers(bus: EventBus): BusLike {
  const helpers = Object.fromEntries(
    ['peek', 'skip', 'take', 'options'].map((name) => [name, () => expect.unreachable(name)]),
  )
  return busLike(bus, {
    subscribe: (options: object) => Object.assign(bus.subscribe(options), helpers),
  }) as BusLike
}

function optionsOf(bus: EventBus, { shape, drops, limits, replays }: Reader, name: string): SseStreamOptions {
  const common = {
    ...limits,
    ...(drops < Infinity && { filter: (event: BusEvent) => numberOf(event) % drops > 0 }),
  }
  const snapshot = () => ({ data: null, lastEventId: replays ? 0 : bus.lastEventId })
  if (shape.startsWith('view')) return { ...common, view: shape, snapshot }
  const options: SseStreamOptions = { ...common, ...(replays && { from: 'earliest' as const }) }
  if (shape === 'payload') return { ...options, data: 'payload' }
  if (shape === 'no cursor') return { ...options, cursor: false }
  if (shape !== 'format') return options
  // The same text for every user in odd events.
  const format = (frame: Frame) =>
    frame.id ? `id: e:${frame.id}\ndata: ${JSON.stringify(frame.data)}${frame.id % 2 ? '' : name}\n\n` : ''
  return { ...options, format }
}

function connect(bus: BusLike, { endpoint }: Reader, options: SseStreamOptions) {
  const stream = { text: '', closed: undefined as StreamClosed | undefined, stall() {}, resume() {} }
  function take(chunk: Uint8Array) {
    stream.text += Buffer.from(chunk)
  }
  const all = { ...options, onClose: (closed: StreamClosed) => Object.assign(stream, { closed }) }
  if (endpoint === 'sseResponse') {
    let stalled: Promise<void> | undefined
    stream.stall = () => {
      stalled = new Promise((resume) => Object.assign(stream, { resume }))
    }
    function write(chunk: Uint8Array) {
      take(chunk)
      return stalled
    }
    void sseResponse(bus, new Request('http://host/'), all).body?.pipeTo(new WritableStream({ write }))
    return stream
  }
  const { req, res, socket } = fakeExchange({ url: '/?channels=[["room"]]' })
  socket.received.feed = take
  res.on('finish', () => process.nextTick(() => res.emit('close')))
  const { data, cursor, format, ...source } = all
  if (endpoint === 'serveSse') void serveSse(bus, req, res, all)
  else void serveChannels(() => ({ bus, ...source }), req, res)
  return Object.assign(stream, { stall: () => socket.shut(), resume: () => socket.open() })
}

it(
  'each stream gets its own events, and the bytes and figures of a stream that shares no chunk',
  { timeout: PROPERTY_TIMEOUT },
  () =>
    fc.assert(
      fc.asyncProperty(plans, async ({ byteLimits, room, bursts }) => {
        const bus = new EventBus({ ...byteLimits, epoch: 'e', onDiagnostic() {} })
        function join(reader: Reader, index: number) {
          const name = ` user-${index}`
          const redact = (frame: Frame) =>
            frame.id && reader.isRedacted
              ? ({ ...frame, data: { n: frame.id, mark: markOf(frame.id, reader) } } as Frame)
              : frame
          const open = (through: BusLike) => connect(through, reader, optionsOf(bus, reader, name))
          const firstId = reader.replays ? 1 : bus.lastEventId + 1
          // A wrapper has to see every frame, so the twin reads them one by one.
          const [own, twin] = [
            open(reader.isRedacted ? wrapped(bus, redact) : withHelpers(bus)),
            open(wrapped(bus, redact)),
          ]
          return { reader, name, firstId, own, twin }
        }

        const users: ReturnType<typeof join>[] = []
        for (const [step, paddings] of bursts.entries()) {
          for (const [index, reader] of room.entries())
            if (reader.joinsAt === step) users.push(join(reader, index))
          await nextTurn()
          const stalled = users.flatMap(({ reader, own, twin }) =>
            reader.stallsAt === step ? [own, twin] : [],
          )
          for (const stream of stalled) stream.stall()
          for (const padding of [...paddings, undefined, ...paddings]) {
            const n = bus.lastEventId + 1
            if (padding === undefined) await nextTurn()
            else bus.publish({ type: 'said', data: { n, mark: `said-${n}`, text: 'x'.repeat(padding) } })
          }
          await nextTurn()
          for (const stream of stalled) stream.resume()
        }
        bus.end()
        await until(() => users.every(({ own, twin }) => own.closed && twin.closed))
        await nextTurn()

        for (const { reader, name, firstId, own, twin } of users) {
          const numbers = range(firstId, bus.lastEventId).filter((n) => n % reader.drops > 0)
          expect(own.text.match(/(said|hidden)-\d+/g) ?? []).toEqual(numbers.map((n) => markOf(n, reader)))
          expect(own.text.replaceAll(name, '')).not.toContain('user-')
          expect(own.text).toBe(twin.text)
          expect(own.closed).toEqual(twin.closed)
        }
      }),
      runs(40),
    ),
)
