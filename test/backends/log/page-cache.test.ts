/** Tested directly, since a bus would have to parse tens of megabytes to fill the cache. */

import { expect, onTestFinished, test } from 'vitest'
import { PageCache } from '../../../src/backends/log/read/page-cache.ts'
import { range } from '../../support/bus/frames.ts'

const MIB = 2 ** 20

/** A cache whose pages have `count` events and this length. Adds its name to `reads` for each read. */
function openCache(name: string, reads: string[], length = 11 * MIB, count = 1): PageCache {
  const cache = new PageCache(async (afterId) => {
    reads.push(name)
    const events = range(afterId + 1, afterId + count).map(
      (id) => ({ id, v: 1, type: 'tick', data: null }) as const,
    )
    return { events, length }
  })
  onTestFinished(() => cache.close())
  return cache
}

test('all logs together cache 32 MiB of pages, and drop the least recently used', async () => {
  const reads: string[] = []
  const [a, b, c] = [openCache('a', reads), openCache('b', reads), openCache('c', reads)]
  for (const cache of [a, b, a, c, a, b]) expect(await cache.load(0, 1)).toHaveLength(1)
  expect(reads).toEqual(['a', 'b', 'c', 'b'])
})

test('a page that is dropped leaves its neighbors cached', async () => {
  const reads: string[] = []
  const cache = openCache('a', reads, 10 * MIB)
  for (const id of [2, 1, 3, 4, 1, 3]) expect(await cache.load(id - 1, id)).toMatchObject([{ id }])
  expect(reads).toHaveLength(4)
  await cache.load(1, 2)
  expect(reads).toHaveLength(5)
})

test('small events count for more than their JSON', async () => {
  const reads: string[] = []
  const cache = openCache('a', reads, 32 * MIB - 10_000, 1000)
  for (let n = 0; n < 2; n++) await cache.load(0, 1000)
  expect(reads).toHaveLength(2)
})

test.each<[string, (cache: PageCache, loading: Promise<unknown>) => Promise<unknown>]>([
  ['trimmed', (cache, loading) => loading.then(() => cache.trim(1))],
  ['trimmed during its read', async (cache) => cache.trim(1)],
  ['closed', (cache, loading) => loading.then(() => cache.close())],
  ['closed during its read', async (cache) => cache.close()],
])('the page of a log that is %s takes no room from others', async (_, drop) => {
  const reads: string[] = []
  const [a, b, c] = [openCache('a', reads), openCache('b', reads), openCache('c', reads)]
  await a.load(0, 1)
  const loading = b.load(0, 1)
  await Promise.all([drop(b, loading), loading])
  for (const cache of [c, a]) await cache.load(0, 1)
  expect(reads).toEqual(['a', 'b', 'c'])
})

test('a trim removes events from a page that a reader holds', async () => {
  const cache = openCache('a', [], 100, 3)
  const events = await cache.load(0, 3)
  cache.trim(2)
  expect(events).toMatchObject([{ id: 3 }])
  cache.trim(3)
  expect(events).toEqual([])
})

test('a reader before a gap gets the cached page after it', async () => {
  const event = { id: 5, v: 1, type: 'tick', data: null } as const
  const cache = new PageCache(async (_, toId) => ({ events: toId < 5 ? [] : [event], length: 1 }))
  onTestFinished(() => cache.close())
  await cache.load(4, 5)
  expect([await cache.load(0, 5), await cache.load(0, 3)]).toEqual([[event], []])
})
