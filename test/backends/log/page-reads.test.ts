/** The reads of a crowd, on a server that replies to all pending requests once in each round trip. */

import { expect, test } from 'vitest'
import { PageReads } from '../../../src/backends/log/driver-kit/page-reads.ts'
import { range } from '../../support/bus/frames.ts'
import { Watched } from '../../support/garbage.ts'
import { settle } from '../../support/until.ts'

const LOGS = 300
const MAX_PAGES = 4

async function readAll(
  bytes: number,
  { count = 3, fault = undefined as (() => Promise<never>) | undefined } = {},
) {
  const reads = new PageReads(MAX_PAGES)
  const pending: { bytes: number; reply(): void }[] = []
  const send = <T>(result: T, bytes: number) =>
    new Promise<T>((resolve) => pending.push({ bytes, reply: () => resolve(result) }))
  const totals = { trips: 0, requests: 0, mostBytes: 0 }
  const pages = range(1, LOGS).map((log) => {
    const readPage = () => send({ log }, bytes)
    return reads.read(count, readPage, fault ?? ((max) => (bytes > max ? send(bytes, 0) : readPage())))
  })
  for (await settle(1); pending.length > 0; await settle(1)) {
    totals.trips++
    totals.requests += pending.length
    totals.mostBytes = Math.max(
      totals.mostBytes,
      pending.reduce((sum, each) => sum + each.bytes, 0),
    )
    for (const { reply } of pending.splice(0)) reply()
  }
  expect(await Promise.all(pages)).toEqual(range(1, LOGS).map((log) => ({ log })))
  return totals
}

test('small pages share round trips, and few are read twice', async () => {
  const { trips, requests } = await readAll(500)
  expect(trips).toBeLessThan(8)
  expect(requests).toBeLessThan(LOGS * 1.1)
})

test.each([1000, 3000, 8000])('pages of %i bytes add about 64 KiB to the bytes in flight', async (bytes) => {
  const { trips, mostBytes } = await readAll(bytes)
  expect(trips).toBeLessThan(LOGS / MAX_PAGES / 2)
  expect(mostBytes).toBeLessThanOrEqual(65_536 + (MAX_PAGES + 1) * bytes)
})

test('large pages are read only a few at a time', async () => {
  expect((await readAll(9000)).mostBytes).toBe(MAX_PAGES * 9000)
})

test('a long history costs no further request', async () => {
  expect((await readAll(50_000, { count: 500 })).requests).toBe(LOGS)
})

const hang = () => new Promise<never>(() => {})

test.each([
  ['gets no reply', hang],
  ['fails', () => Promise.reject(new Error('down'))],
])('a shortcut that %s delays no read', async (_, fault) => {
  expect((await readAll(500, { fault })).trips).toBe(LOGS / MAX_PAGES)
})

test('a shortcut that gets no reply keeps no page in memory', async () => {
  const [reads, watched, silence] = [new PageReads(1), new Watched(), hang()]
  const read = async () =>
    void (await reads.read(
      1,
      async () => watched.payload(),
      () => silence,
    ))
  await Promise.all(range(1, 100).map(read))
  expect([await watched.alive(), reads.size, silence]).toEqual([[], 0, silence])
})
