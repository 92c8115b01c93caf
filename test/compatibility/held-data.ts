/** The states of handlers, reserved names and held events that `fixtures/write-holds.mjs` wrote are read by the current source. */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { brotliDecompressSync } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { handleEvents } from '../../src/extensions/router/index.ts'
import { createProjection } from '../../src/extensions/state/index.ts'
import type { BusLike } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { until } from '../support/until.ts'
import { COUNTING, catchUp, importEvents } from './backlog.ts'
import type written from './fixtures/holds-v1/written.json'
import { HOLD_FIXTURES } from './fixtures.ts'
import { closedAfterTest, copyFixtures } from './stored-data.ts'

/** Serves the data in a folder. It must first reset the age of the hold, which would otherwise end a week after the fixture was written. */
type Load = (folder: string, key: string) => Promise<() => Promise<BusLike>>

/** Enough for each backend to delete old events that nothing holds. */
const MORE_EVENTS = 8000

export function testHeldData(backend: keyof typeof written, load: Load): void {
  describe.each(HOLD_FIXTURES)('of %s', (fixture) => {
    async function opener() {
      const folder = copyFixtures(fixture)
      for (const name of readdirSync(folder).filter((name) => name.endsWith('.br'))) {
        const path = join(folder, name)
        writeFileSync(path.slice(0, -'.br'.length), brotliDecompressSync(readFileSync(path)))
      }
      const all: typeof written = JSON.parse(readFileSync(join(folder, 'written.json'), 'utf8'))
      const open = await load(folder, 'orders')
      return { ...all[backend], open: async () => closedAfterTest(await open()) }
    }

    async function countOf(bus: BusLike): Promise<number> {
      const count = createProjection(bus, COUNTING)
      await count.ready
      count.close()
      return count.value
    }

    test('a handler retries its failed event, skips the finished ones, and gets its backlog', async () => {
      const { open, epoch, lastEventId } = await opener()
      const first = await open()
      expect([first.epoch, first.lastEventId, first.earliestAvailableId]).toEqual([
        epoch,
        lastEventId,
        lastEventId - 7999,
      ])
      // Leaves only the hold of the handler.
      await countOf(first)
      await importEvents(first, MORE_EVENTS)
      await first.close()

      const bus = await open()
      const calls: unknown[] = []
      const mails = handleEvents(
        bus,
        {
          type: 'order',
          storeAs: 'mails',
          lastEventId: bus.lastEventId,
          concurrency: 1000,
          onError: (error) => calls.push(error),
        },
        ({ id }, { attempt }) => void calls.push([id, attempt]),
      )
      await until(() => calls.length > 0 && mails.position === bus.lastEventId, 'the backlog', 30_000)
      expect(calls).toEqual([[3, 2], ...range(6, lastEventId + MORE_EVENTS).map((id) => [id, 1])])
    })

    test('a projection with a reserved name gets every event', async () => {
      const { open, lastEventId } = await opener()
      const first = await open()
      await importEvents(first, MORE_EVENTS)
      // Leaves only the hold of the projection.
      await catchUp(first)
      await first.close()
      expect(await countOf(await open())).toBe(lastEventId + MORE_EVENTS)
    })
  })
}
