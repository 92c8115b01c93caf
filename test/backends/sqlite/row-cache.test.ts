/** Tested directly, since a bus would have to write tens of megabytes to fill the cache. */

import { expect, onTestFinished, test } from 'vitest'
import type { OpenLog } from '../../../src/backends/sqlite/open-log.ts'
import { RowCache } from '../../../src/backends/sqlite/row-cache.ts'
import { range } from '../../support/bus/frames.ts'

const tick = (id: number) => ({ id, v: 1, type: 'tick', data: null }) as const

test('the logs of a file together cache at most 32 MiB of rows, and drop the oldest', () => {
  const cache = new RowCache()
  onTestFinished(() => cache.clear())
  const logs = [{}, {}]
  const logOf = (id: number) => logs[id % 2] as OpenLog
  for (const id of range(1, 40)) cache.add(logOf(id), [tick(id)], 2 ** 20)
  const cached = range(1, 40).filter((id) => cache.get(logOf(id), id))
  // The limit is 8 to 32 MiB, depending on the heap, and includes an overhead for each event.
  expect(cached.length).toBeGreaterThanOrEqual(7)
  expect(cached.length).toBeLessThan(32)
  expect(cached).toEqual(range(41 - cached.length, 40))
})

test('a trim drops the rows with a deleted event, and only those of its log', () => {
  const cache = new RowCache()
  onTestFinished(() => cache.clear())
  const logs = [{}, {}] as [OpenLog, OpenLog]
  for (const log of logs) for (const ids of [[1, 2], [3, 4], [5]]) cache.add(log, ids.map(tick), 100)
  cache.trim(logs[0], 3)
  expect(logs.map((log) => range(1, 5).filter((id) => cache.get(log, id)))).toEqual([[5], range(1, 5)])
})
