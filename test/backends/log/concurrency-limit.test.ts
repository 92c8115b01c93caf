/** Tested directly, since only the drivers that need a server use it. */

import { expect, test } from 'vitest'
import { ConcurrencyLimit } from '../../../src/backends/log/requests/concurrency-limit.ts'

test.each([
  ['succeed', () => Promise.resolve()],
  ['fail', () => Promise.reject(new Error('down'))],
])('tasks that %s start in order within the limit, and free their slots', async (_, task) => {
  const limit = new ConcurrencyLimit(2)
  for (let burst = 0; burst < 2; burst++) {
    const started: number[] = []
    const results = [1, 2, 3, 4].map((n) =>
      limit.run(() => {
        started.push(n)
        return task()
      }),
    )
    expect(started).toEqual([1, 2])
    await Promise.allSettled(results)
    expect(started).toEqual([1, 2, 3, 4])
  }
})

test('rejectWaiting fails every task that has not started, and no other', async () => {
  const limit = new ConcurrencyLimit(1)
  const results = [1, 2, 3].map((n) => limit.run(async () => n))
  const reason = new Error('closed')
  limit.rejectWaiting(reason)
  expect(await Promise.allSettled(results)).toMatchObject([{ value: 1 }, { reason }, { reason }])
})

test('a task that has waited before goes first', async () => {
  const limit = new ConcurrencyLimit(1)
  const order: string[] = []
  const run = (name: string, hasWaited = false) => limit.run(async () => order.push(name), hasWaited)
  await Promise.all([run('running'), run('waiting'), run('second step', true)])
  expect(order).toEqual(['running', 'second step', 'waiting'])
})
