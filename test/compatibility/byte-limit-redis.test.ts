/** `maxRingBytes` on a Redis log whose writers differ in that option, or in their release. */

import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { LogBus } from '../../src/backends/log/index.ts'
import { range } from '../support/bus/frames.ts'
import { publish } from '../support/log/shared-bus.ts'
import { node, separateClient } from '../support/redis/bus.ts'
import { retainedIds, storedIds, urlOfUser } from '../support/redis/history.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../support/redis/server.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { RELEASES } from './fixtures.ts'
import { useVersions } from './rolling-deploy.ts'

const LIMIT = 4000
const EARLIER = RELEASES.at(-1) as string
const WRITERS = ['limited', 'unlimited', 'earlier limited', 'earlier unlimited'] as const
type Writer = (typeof WRITERS)[number]

const batchOf = (maxLength: number) => fc.array(fc.nat(maxLength), { minLength: 1, maxLength: 6 })

describeOnRedis('the byte limit', () => {
  const shared = sharedRedis()
  const version = useVersions([EARLIER])
  let logs = 0

  /** Gives `use` a new log. Each write checks that the newest events that fit are stored. */
  async function withLog(use: (log: Awaited<ReturnType<typeof openLog>>) => Promise<void>) {
    const log = await openLog(`bytes-${++logs}`)
    try {
      await use(log)
      const served = await retainedIds(
        (await node(shared().url, { key: log.key, maxRingBytes: LIMIT, readOnly: true })).bus,
      )
      expect(served).toEqual(expect.arrayContaining(log.fitting()))
    } finally {
      await Promise.all(Object.values(log.buses).map((bus) => bus.close()))
    }
  }

  async function openLog(key: string) {
    const earlier = (options: object) =>
      version(EARLIER).redis.createRedisBus({ client: separateClient(shared().url), key, ...options })
    const buses: Record<Writer, LogBus> = {
      limited: (await node(shared().url, { key, maxRingBytes: LIMIT })).bus,
      unlimited: (await node(shared().url, { key })).bus,
      'earlier limited': await earlier({ maxRingBytes: LIMIT }),
      'earlier unlimited': await earlier({}),
    }
    const sizes: number[] = []
    function fitting(): number[] {
      let [first, bytes] = [sizes.length, 0]
      for (; first > 0 && bytes + (sizes[first - 1] as number) <= LIMIT; first--)
        bytes += sizes[first - 1] as number
      return range(first + 1, sizes.length)
    }
    /** Returns the bytes that it has published. */
    async function write(writer: Writer, lengths: number[]): Promise<number> {
      const events = await Promise.all(
        lengths.map((length) => buses[writer].publish({ type: 'x', data: 'x'.repeat(length) })),
      )
      const added = events.map((event) => JSON.stringify(event).length)
      sizes.push(...added)
      expect(events.at(-1)?.id).toBe(sizes.length)
      expect(await storedIds(shared(), key)).toEqual(expect.arrayContaining(fitting()))
      return added.reduce((sum, bytes) => sum + bytes)
    }
    return { key, buses, fitting, write }
  }

  test('never keeps less than fits', { timeout: PROPERTY_TIMEOUT }, async () => {
    const writer = fc.constantFrom<Writer>(...WRITERS, 'limited', 'limited', 'limited', 'limited', 'limited')
    const batch = fc.oneof(
      { arbitrary: batchOf(600), weight: 9 },
      { arbitrary: batchOf(2 * LIMIT), weight: 1 },
    )
    const steps = fc.array(fc.tuple(writer, batch), { maxLength: 80, size: 'max' })
    await fc.assert(
      fc.asyncProperty(steps, (steps) =>
        withLog(async ({ write }) => {
          for (const step of steps) await write(...step)
        }),
      ),
      runs(20),
    )
  })

  test('applies again within three times its bytes after a publish without it', {
    timeout: PROPERTY_TIMEOUT,
  }, async () => {
    const round = fc.record({
      lift: fc.tuple(fc.constantFrom<Writer>('unlimited', 'earlier unlimited'), batchOf(600)),
      batches: fc.iterator(batchOf(500), { minLength: Infinity }),
    })
    const start = fc.tuple(
      fc.constantFrom<Writer>('limited', 'earlier limited'),
      fc.array(batchOf(500), { maxLength: 30, size: 'max' }),
    )
    await fc.assert(
      fc.asyncProperty(start, fc.array(round, { minLength: 1, maxLength: 3 }), ([writer, before], rounds) =>
        withLog(async ({ key, write, fitting }) => {
          for (const batch of before) await write(writer, batch)
          for (const { lift, batches } of rounds) {
            await write(...lift)
            // The limit is checked after each batch, so the first of the three parts ends with a whole one.
            for (const part of [LIMIT, 2 * LIMIT]) {
              for (let bytes = 0; bytes <= part;)
                bytes += await write('limited', batches.next().value as number[])
            }
            expect(await storedIds(shared(), key)).toEqual(fitting())
          }
        }),
      ),
      runs(30),
    )
  })

  test('deletes a long log without reading it', async () => {
    const server = await RedisServer.start()
    await publish((await node(server.url, { ringSize: 20_000 })).bus, 20_000)
    const { bus } = await node(server.url, { ringSize: 20_000, maxRingBytes: LIMIT })
    await server.call('CONFIG', 'RESETSTAT')
    await bus.publish({ type: 'x', data: 'x'.repeat(LIMIT) })
    const reads = /cmdstat_xrange:calls=(\d+)/.exec(`${await server.call('INFO', 'commandstats')}`)?.[1]
    expect(Number(reads)).toBeLessThan(50)
    expect(await storedIds(server)).toEqual([20_001])
  })

  test('does not fail a stored event if the user may not trim', async () => {
    const { bus } = await node(await urlOfUser(shared(), '&* ~* +@all -xtrim'), { maxRingBytes: 100 })
    for (const id of range(1, 5))
      expect(await bus.publish({ type: 'x', data: 'x'.repeat(50) })).toMatchObject({ id })
  })
})
