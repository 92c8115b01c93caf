import * as fc from 'fast-check'
import { describe, expect, test, vi } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import { createProjection, createStore } from '../../src/extensions/state/index.ts'
import type { BusEvent, EventBus } from '../../src/index.ts'
import { type SseStreamOptions, sseResponse } from '../../src/server/web/index.ts'
import { checkBus, checkConsumer, checkEndpoint, faultPlans } from '../../src/testing/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { busWith, consumerWith, counter, endpointWith, texts } from './subjects.ts'

vi.setConfig({ testTimeout: PROPERTY_TIMEOUT })

const seeded = { seed: Number(process.env.FC_SEED ?? 1), timeout: 10_000 }
const failureOf = (check: Promise<void>) =>
  check.then(
    () => expect.unreachable('the check passed'),
    (error) => error,
  )
const never = () => new Promise<never>(() => {})

async function expectCaught(check: Promise<void>, codes: string) {
  const { code, steps, message } = await failureOf(check)
  expect(codes.split(' '), message).toContain(code)
  expect(steps.length, message).toBeLessThanOrEqual(10)
  expect(message).toContain(`{ seed: ${seeded.seed} }`)
}

async function readWithConnectBus(fetch: typeof globalThis.fetch, options = {}) {
  const received = []
  for await (const frame of connectBus('http://localhost/', { fetch, ...options }))
    if (frame.type === 'text') received.push(frame.data)
  return received
}

const storeWith = (reduce: typeof counter.reduce) => ({
  events: texts.events,
  streamOptions: (bus: EventBus) => ({ snapshot: createProjection(bus, counter) }),
  consume: (fetch: typeof globalThis.fetch) =>
    new Promise((resolve) => {
      const store = createStore('http://localhost/', { initial: 0, reduce, fetch })
      store.subscribe(() => store.status === 'closed' && resolve(store.getSnapshot()))
    }),
  expected: (events: unknown[]) => events.length,
})

describe('the default number of runs catches', () => {
  test('a store whose reducer does nothing', () =>
    expectCaught(
      checkConsumer(
        storeWith((count) => count),
        seeded,
      ),
      'mismatch',
    ))

  test('a snapshot function that throws', () => {
    const snapshot = () => Promise.reject(new Error('no database'))
    return expectCaught(
      checkEndpoint((bus) => (request) => sseResponse(bus, request, { snapshot }), seeded),
      'subject_threw',
    )
  })

  test.each([
    ['resumes one too early', 'duplicate'],
    ['resumes one too late', 'silent_gap'],
    ['ignores Last-Event-ID', 'silent_gap'],
    ['parses a cursor as a number', 'silent_gap incomplete'],
    ['swallows the resync frame', 'silent_gap'],
    ['puts an ID on control frames', 'altered'],
    ['subscribes after the snapshot without a cursor', 'silent_gap'],
    ['labels a stale snapshot with the new head', 'altered'],
    ['sends the head as a cursor before the replay', 'silent_gap'],
    ['encodes as Latin-1', 'altered'],
  ])('an endpoint that %s', (bug, codes) =>
    expectCaught(checkEndpoint(endpointWith(bug), { ...seeded, state: counter }), codes),
  )

  test.each([
    'breaks on a split character',
    'never advances its cursor',
    'stops at replay_complete',
    'gives up at a 502',
    'takes an early close for the end',
  ])('a consumer that %s', (bug) =>
    expectCaught(checkConsumer({ ...texts, consume: consumerWith(bug) }, seeded), 'mismatch'),
  )

  test.each([
    'drops queued events on close',
    'closes on end',
    'ignores the epoch',
    'replays the cursor’s own event',
    'never evicts',
    'never resets its warning',
  ])('a bus that %s', (bug) => expectCaught(checkBus(busWith(bug), seeded), 'mismatch duplicate'))
})

describe('a correct subject passes:', () => {
  const parameters = { ...seeded, ...runs(100) }
  /** These routes send a new client no cursor. */
  const lenient = { ...parameters, state: counter, strict: false }
  const isEven = ({ id }: BusEvent) => id % 2 === 0

  test('the hand-written endpoint', () => checkEndpoint(endpointWith(), lenient))
  test('the hand-written consumer', () => checkConsumer({ ...texts, consume: consumerWith() }, parameters))
  test('the wrapped bus', () => checkBus(busWith(), parameters))
  test('connectBus', () => checkConsumer({ ...texts, consume: readWithConnectBus }, parameters))

  test.each<[string, (bus: EventBus) => SseStreamOptions]>([
    ['its defaults', () => ({})],
    ['from', () => ({ from: 'earliest' })],
    ['a projection', (bus) => ({ snapshot: createProjection(bus, counter) })],
    [
      'a view',
      (bus) => ({
        view: 'a',
        snapshot: async () => ({ data: bus.lastEventId, lastEventId: bus.lastEventId }),
      }),
    ],
    ['an event on each connect', (bus) => ({ onOpen: () => void bus.publish({ type: 'joined' }) })],
  ])('sseResponse with %s', (_, optionsFor) =>
    checkEndpoint(
      (bus) => {
        const options = optionsFor(bus)
        return (request) => sseResponse(bus, request, options)
      },
      { ...parameters, state: counter },
    ),
  )

  test('sseResponse with numeric IDs and bare payloads', () => {
    const options = { cursor: 'id', data: 'payload', cursorBlocks: false } as const
    return checkEndpoint((bus) => (request) => sseResponse(bus, request, options), lenient)
  })

  test('sseResponse with a filter and custom events', () =>
    checkEndpoint((bus) => (request) => sseResponse(bus, request, { filter: isEven }), {
      ...parameters,
      filter: isEven,
      events: texts.events,
    }))

  test('createStore', () => checkConsumer(storeWith(counter.reduce), parameters))

  test('a slow snapshot with no event after it', () => {
    const filter = () => false
    const endpoint = (bus: EventBus) => (request: Request) => {
      async function snapshot() {
        for (let turn = 0; turn < 10; turn++) await new Promise(setImmediate)
        return { data: 0, lastEventId: bus.lastEventId }
      }
      return sseResponse(bus, request, { filter, snapshot })
    }
    return checkEndpoint(endpoint, { ...parameters, filter, state: counter })
  })

  test('connectBus with short timeouts, through stalls', () => {
    const consume = (fetch: typeof globalThis.fetch) =>
      readWithConnectBus(fetch, { retryMs: 1, idleTimeoutMs: 20 })
    return checkConsumer({ ...texts, consume, faults: faultPlans() }, { ...seeded, numRuns: 20 })
  })
})

describe('a subject fails with its scenario if it', () => {
  const quick = { ...seeded, timeout: 50 }
  const streaming = (source: UnderlyingDefaultSource) => () => () =>
    new Response(new ReadableStream(source), { headers: { 'content-type': 'text/event-stream' } })
  async function reconnectForever(fetch: typeof globalThis.fetch) {
    for (;;) await fetch('/')
  }

  test.each<[string, () => Promise<void>, string]>([
    ['never responds', () => checkEndpoint(() => never, quick), 'hung'],
    ['never writes', () => checkEndpoint(streaming({}), quick), 'hung'],
    [
      'never stops writing',
      () => checkEndpoint(streaming({ pull: (out) => out.enqueue(':\n') }), quick),
      'hung',
    ],
    [
      'responds with 404',
      () => checkEndpoint(() => () => new Response(null, { status: 404 }), seeded),
      'bad_response',
    ],
    ['never returns', () => checkConsumer({ ...texts, consume: never }, quick), 'hung'],
    [
      'reconnects in a busy loop',
      () => checkConsumer({ ...texts, consume: reconnectForever as never }, quick),
      'hung',
    ],
    ['never opens', () => checkBus(never, quick), 'hung'],
    [
      'never closes',
      () => checkBus((options) => Object.assign(busWith()(options), { close: never }), quick),
      'hung',
    ],
    ['throws', () => checkBus(() => Promise.reject('no'), seeded), 'subject_threw'],
  ])('%s', async (_, check, code) => {
    expect(await failureOf(check())).toMatchObject({ code, message: expect.stringContaining('\n  1. ') })
  })
})

test('the printed parameters repeat a failure after run 100', async () => {
  function check(parameters: object) {
    let count = 0
    const createBus = busWith()
    return failureOf(
      checkBus((options) => (++count < 120 ? createBus(options) : Promise.reject('late')), {
        ...seeded,
        endOnFailure: true,
        ...parameters,
      }),
    )
  }
  const { message } = await check({ numRuns: 500 })
  const [, seed, numRuns] = (/{ seed: (\S+), numRuns: (\d+) }/.exec(message) ?? []).map(Number)
  expect((await check({ seed, numRuns })).message).toBe(message)
})

test('a seed repeats the report', async () => {
  const check = (parameters = {}) =>
    failureOf(checkConsumer({ ...texts, consume: consumerWith('never advances its cursor') }, parameters))
  const { seed, message } = await check(seeded)
  expect((await check({ seed })).message).toBe(message)
})

test.each<[string, () => unknown]>([
  ['createBus', () => checkBus({} as never)],
  ['the result of createBus', () => checkBus(() => ({}) as never)],
  ['numRuns', () => checkBus(busWith(), { numRuns: 0 })],
  ['parameters', () => checkBus(busWith(), 100 as never)],
  ['createEndpoint', () => checkEndpoint(undefined as never)],
  ['the result of createEndpoint', () => checkEndpoint(() => new Response() as never)],
  ['state.reduce', () => checkEndpoint(endpointWith(), { state: {} as never })],
  ['events', () => checkConsumer({ ...texts, consume: consumerWith(), events: [] } as never)],
  [
    'each value of events',
    () => checkConsumer({ ...texts, consume: consumerWith(), events: fc.nat() } as never),
  ],
  ['consume', () => checkConsumer(texts as never)],
  [
    'retryMs',
    () => checkConsumer({ ...texts, consume: readWithConnectBus, streamOptions: () => ({ retryMs: -1 }) }),
  ],
  [
    'streamOptions',
    () => checkConsumer({ ...texts, consume: consumerWith(), streamOptions: (async () => ({})) as never }),
  ],
  ['kinds', () => faultPlans({ kinds: [] })],
])('a wrong argument is named: %s', async (name, call) => {
  await expect(async () => call()).rejects.toThrow(`${name} must`)
})
