/** Tested directly, since a bus would have to parse tens of megabytes to fill the cache. */

import { expect, onTestFinished, test } from 'vitest'
import { PageCache } from '../../../src/backends/log/page-cache.ts'

test('all logs together cache 32 MiB of pages, and drop the least recently used', async () => {
  const reads: string[] = []
  const open = (name: string) => {
    const cache = new PageCache(async () => {
      reads.push(name)
      return { events: [{ id: 1, v: 1, type: 'large', data: null }], length: 11 * 2 ** 20 }
    })
    onTestFinished(() => cache.close())
    return cache
  }
  const [a, b, c] = [open('a'), open('b'), open('c')]
  for (const cache of [a, b, a, c, a, b]) expect(await cache.load(0, 1)).toHaveLength(1)
  expect(reads).toEqual(['a', 'b', 'c', 'b'])
})
