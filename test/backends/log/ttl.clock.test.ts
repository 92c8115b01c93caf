/** The renewals behind `ttlMs`, which the Redis and PostgreSQL drivers share. */

import { expect, test, vi } from 'vitest'
import { effectiveTtl, Renewals, TTL_RULE } from '../../../src/backends/log/driver-kit/ttl.ts'
import { readOptions } from '../../../src/util/read-options.ts'
import { passWithTurns } from '../../support/clock.ts'
import { never, outcomeOf, useFakeClock } from './scripted-log.ts'

useFakeClock()

test.each([
  [undefined, 0],
  [0, 0],
  [1, 3000],
  [3001, 3001],
  [Number.MAX_SAFE_INTEGER, Number.MAX_SAFE_INTEGER],
  [Infinity, 0],
])('a time to live is at least 3 seconds, or 0 for never: %s is %d', (ttlMs, expected) => {
  expect(effectiveTtl(readOptions({ ttlMs }, { ttlMs: TTL_RULE }).ttlMs)).toBe(expected)
})

test('a log is renewed three times per time to live, also after a failure', async () => {
  const times: number[] = []
  const renewals = new Renewals(6000, async () => {
    times.push(performance.now())
    throw new Error('down')
  })
  expect([renewals.start(), renewals.start()]).toEqual([true, false])
  await passWithTurns(6000)
  expect(times).toEqual([2000, 4000, 6000])
  await renewals.stop()
})

test('stopping renews once more, and is final', async () => {
  const renew = vi.fn(async () => {})
  const renewals = new Renewals(3000, renew)
  renewals.start()
  await renewals.stop()
  expect([renewals.start(), renew.mock.calls.length, vi.getTimerCount()]).toEqual([false, 1, 0])
})

test('only the renewal at the stop is marked as the last', async () => {
  const renew = vi.fn(async (_isLast: boolean) => {})
  const renewals = new Renewals(3000, renew)
  renewals.start()
  await passWithTurns(1000)
  await renewals.stop()
  expect(renew.mock.calls).toEqual([[false], [true]])
})

test('stopping waits a second for a silent server', async () => {
  const renewals = new Renewals(3000, never)
  renewals.start()
  const stopping = outcomeOf(renewals.stop())
  await passWithTurns(999)
  expect(stopping).toStrictEqual({})
  await passWithTurns(1)
  expect(stopping).toStrictEqual({ value: undefined })
})

test('a log that never expires is never renewed', async () => {
  const renew = vi.fn(async () => {})
  const renewals = new Renewals(0, renew)
  expect(renewals.start()).toBe(false)
  await renewals.stop()
  expect([renew.mock.calls, vi.getTimerCount()]).toEqual([[], 0])
})

test('renewals that are stopped before they start never run', async () => {
  const renew = vi.fn(async () => {})
  const renewals = new Renewals(3000, renew)
  await renewals.stop()
  expect([renewals.start(), renew.mock.calls]).toEqual([false, []])
})
