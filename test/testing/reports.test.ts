import * as fc from 'fast-check'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import { EventBus } from '../../src/index.ts'
import { channelsResponse, sseResponse } from '../../src/server/web/index.ts'
import {
  assertReplayInvariants,
  type CheckParameters,
  checkBus,
  checkConsumer,
  checkEndpoint,
} from '../../src/testing/index.ts'
import { counter } from './subjects.ts'

const quick = { seed: 1, numRuns: 3, timeout: 10_000 }
const events = fc.array(fc.record({ type: fc.constant('number'), data: fc.nat(9) }), { minLength: 1 })
const returning = (result: unknown) => (fetch: typeof globalThis.fetch) => fetch('/events').then(() => result)

describe('the printed parameters rerun only the failing scenario', () => {
  const forgetful = vi.fn((bus: EventBus) => (request: Request) => sseResponse(bus, new Request(request.url)))
  const numeric = vi.fn((bus: EventBus) => (request: Request) => sseResponse(bus, request, { cursor: 'id' }))
  const unbounded = vi.fn(() => new EventBus())
  const consume = vi.fn(returning(0))

  test.each([
    ['checkEndpoint', forgetful, 1, (given: CheckParameters) => checkEndpoint(forgetful, given)],
    [
      'a strict check, which has a restart',
      numeric,
      2,
      (given: CheckParameters) => checkEndpoint(numeric, { ...given, strict: true }),
    ],
    ['checkBus', unbounded, 1, (given: CheckParameters) => checkBus(unbounded, given)],
    [
      'checkConsumer',
      consume,
      1,
      (given: CheckParameters) =>
        checkConsumer({ events, consume, expected: ({ length }) => length, strict: true }, given),
    ],
  ])('of %s', async (_, subject, calls, check) => {
    const { path, steps, message } = await check(quick).catch((error) => error)
    expect(message).toContain(`{ seed: 1, path: '${path}', endOnFailure: true }`)
    subject.mockClear()
    await expect(check({ ...quick, path, endOnFailure: true })).rejects.toMatchObject({ path, steps })
    expect(subject).toHaveBeenCalledTimes(calls)
  })
})

describe('a state mismatch names the first difference', () => {
  const cyclic = (n: number) => {
    const value = { self: {}, n }
    return Object.assign(value, { self: value })
  }
  test.each<[string, (n: number) => unknown]>([
    ['lots[1].price', (price) => ({ lots: [{ price: 0 }, { price }] })],
    ['["a b"].get("ann")', (n) => ({ 'a b': new Map([['ann', n]]) })],
    ['n', cyclic],
  ])('at %s', (path, stateOf) =>
    expect(
      checkConsumer({ events, consume: returning(stateOf(1)), expected: () => stateOf(2) }, quick),
    ).rejects.toThrow(`at ${path}: expected 2, got 1`),
  )

  test('of a snapshot, which has dates as text', () => {
    const state = { initial: { at: new Date(0), n: 2 }, reduce: <State>(value: State) => value }
    const frames = [{ type: 'snapshot', data: { at: new Date(0).toJSON(), n: 1 } }]
    expect(() => assertReplayInvariants(frames, { published: [], state })).toThrow('at n: expected 2, got 1')
  })
})

describe('a route of channels', () => {
  const route =
    (name?: string, hasSnapshot = false) =>
    (bus: EventBus) => {
      const source = { bus, snapshot: hasSnapshot ? createProjection(bus, counter) : undefined }
      return (request: Request) => {
        const url = new URL(request.url)
        if (name)
          url.searchParams.set(
            'channels',
            JSON.stringify([[name, request.headers.get('last-event-id') ?? '']]),
          )
        return channelsResponse((room) => room === 'lobby' && source, new Request(url, request))
      }
    }

  test.each([
    [true, 0],
    [false, 1],
  ])('passes the strict checks with `state` (snapshots: %s, warnings: %i)', async (hasSnapshot, warnings) => {
    const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    await checkEndpoint(route('lobby', hasSnapshot), { ...quick, state: counter, strict: true })
    expect(warn.mock.calls.filter(([text]) => /never sent a snapshot/.test(text))).toHaveLength(warnings)
  })

  test('gets a hint if the test names no channel', () =>
    expect(checkEndpoint(route(), quick)).rejects.toThrow('?channels='))

  test('may refuse a channel, which explains any missing events', async () => {
    await checkEndpoint(route('attic'), { ...quick, filter: () => false })
    await expect(checkEndpoint(route('attic'), quick)).rejects.toThrow('refused a channel')
  })
})

test.each([401, 404, 500])(
  'only a 404 is explained by the URL that the check requests: %i',
  async (status) => {
    const error = await checkEndpoint(() => () => new Response(null, { status }), quick).catch(
      (error) => error,
    )
    expect([error.code, error.message.includes('GET /events')]).toEqual(['bad_response', status === 404])
  },
)
