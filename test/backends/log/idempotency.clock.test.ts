import { describe, expect, test, vi } from 'vitest'
import type { LogBus } from '../../../src/backends/log/index.ts'
import { passWithTurns } from '../../support/clock.ts'
import {
  driverOf,
  failure,
  follow,
  holdReply,
  never,
  open,
  outcomeOf,
  QuietServer,
  settle,
  TICK,
  useFakeClock,
} from './scripted-log.ts'

useFakeClock()

const start = (bus: LogBus, ...keys: (string | undefined)[]) =>
  keys.map((idempotencyKey) => outcomeOf(bus.publish(TICK, { idempotencyKey })))
const stored = (id: number) => ({ value: { id } })
const failed = (code: string) => ({ error: { code } })

describe('a driver without appendWithKeys', () => {
  const REFUSED = failed('backend_unsupported')

  test('refuses a key at once, and reports no outage', async () => {
    const { bus, server, reports } = await open()
    const outcomes = start(bus, 'a')
    await settle()
    expect(outcomes).toMatchObject([REFUSED])
    expect(reports).toMatchObject([{ type: 'event_rejected', reason: 'not_stored', ...REFUSED }])
    expect(bus.stats().backendAvailable).toBe(true)
    await passWithTurns(60_000)
    expect(reports.filter(({ type }) => type.startsWith('backend_'))).toEqual([])
    expect(server.data.lastId).toBe(0)
  })

  test('stores the unkeyed events of the same burst, in order', async () => {
    const { bus, server, reports } = await open()
    const frames = follow(bus.subscribe())
    const outcomes = start(bus, undefined, 'a', undefined, 'a', 'b', undefined)
    await settle()
    expect(outcomes).toMatchObject([stored(1), REFUSED, stored(2), REFUSED, REFUSED, stored(3)])
    expect([frames, server.data.lastId]).toEqual([[1, 2, 3], 3])
    expect(reports.filter(({ type }) => type.startsWith('backend_'))).toEqual([])
  })
})

describe('a driver whose appendWithKeys returns nonsense', () => {
  test.each<[unknown, string]>([
    [undefined, 'invalid_log'],
    [null, 'invalid_log'],
    ['1', 'invalid_log'],
    [{}, 'invalid_log'],
    [['1'], 'invalid_log'],
    [[-1], 'invalid_log'],
    [[1.5], 'invalid_log'],
    [[null], 'invalid_log'],
    ['epoch', 'backend_unavailable'],
    ['ended', 'backend_unavailable'],
    [[], 'invalid_log'],
    [[0], 'invalid_log'],
    // A trimmed event, and one that never existed.
    [[1], 'invalid_log'],
    [[99], 'invalid_log'],
    // A retained event, but for no publish of the batch.
    [[0, 2], 'invalid_log'],
  ])('%j fails the publish with %s, without spinning', async (result, code) => {
    const server = new QuietServer(2)
    server.trimTo(2)
    let calls = 0
    // A loop of microtasks would also block the test's timeout.
    const appendWithKeys = async () => (++calls < 1000 ? result : never())
    const { bus } = await open({ timeoutMs: 1000 }, server, { appendWithKeys })
    const outcomes = start(bus, 'a')
    await passWithTurns(60_000)
    expect(calls).toBeLessThan(20)
    outcomes.push(...start(bus, undefined))
    await settle()
    expect(outcomes).toMatchObject([failed(code), stored(3)])
  })
})

async function openWithKeys(server = new QuietServer()) {
  const appendWithKeys = vi.fn(driverOf(server).real.appendWithKeys)
  return { ...(await open({}, server, { appendWithKeys })), appendWithKeys }
}

test('a key is stored once, within a burst and after it', async () => {
  const { bus, server } = await openWithKeys()
  const frames = follow(bus.subscribe())
  const outcomes = start(bus, 'a', 'a', 'b')
  await settle()
  outcomes.push(...start(bus, 'b', 'c', 'a'))
  await settle()
  expect(outcomes).toMatchObject([1, 1, 2, 2, 3, 1].map(stored))
  expect([frames, server.data.lastId, bus.stats().published]).toEqual([[1, 2, 3], 3, 3])
})

test('a failed publish does not use up its key', async () => {
  const { bus, appendWithKeys } = await openWithKeys()
  const error = failure('fatal')
  appendWithKeys.mockRejectedValueOnce(error)
  await expect(bus.publish(TICK, { idempotencyKey: 'a' })).rejects.toBe(error)
  expect(await bus.publish(TICK, { idempotencyKey: 'a' })).toMatchObject({ id: 1 })
})

test('a stored event ends an outage of writes, and a duplicate does not', async () => {
  const { bus, appendWithKeys } = await openWithKeys()
  const availability: unknown[] = []
  for (const key of ['a', 'refused', 'a', 'b']) {
    if (key === 'refused') appendWithKeys.mockRejectedValueOnce(failure('fatal'))
    start(bus, key)
    await settle()
    availability.push(bus.stats().backendAvailable)
  }
  expect(availability).toEqual([true, false, false, true])
})

test('a key is free if the log is replaced after the lookup, although the new log has the same ID', async () => {
  const { bus, server, appendWithKeys } = await openWithKeys()
  await bus.publish(TICK, { idempotencyKey: 'a' })
  const release = holdReply(appendWithKeys)
  const outcomes = start(bus, 'a')
  await settle()
  server.replace('other', 3)
  await release()
  await passWithTurns(1000)
  expect(outcomes).toMatchObject([stored(4)])
})

test.each([
  ['hangs', never],
  ['keeps failing', () => Promise.reject(failure('unknown'))],
])('a duplicate whose read %s times out, and lets the next publish pass', async (_, read) => {
  const { bus } = await open({ timeoutMs: 1000 }, new QuietServer(1), {
    appendWithKeys: async () => [1],
    read,
  })
  const outcomes = start(bus, 'a')
  await passWithTurns(1000)
  expect(outcomes).toMatchObject([failed('backend_unavailable')])
  outcomes.push(...start(bus, undefined))
  await passWithTurns(1000)
  expect(outcomes[1]).toMatchObject(stored(2))
})
