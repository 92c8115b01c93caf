/** Fills a room to ten times `maxTotalBytes` unless it is full, replays it, and reports what it has read. */

import { createSqliteBus } from '../../../../src/backends/sqlite/index.ts'
import { createProjection } from '../../../../src/extensions/state/index.ts'
import { BusRegistry } from '../../../../src/index.ts'
import { TestDatabase } from '../../../support/sqlite/database.ts'

const [path = '', storeAs = ''] = process.argv.slice(2)
const { source } = new TestDatabase(path)

async function main(): Promise<void> {
  let reduced = 0
  let ready: Promise<unknown> | undefined
  const rooms = new BusRegistry({
    maxTotalBytes: 8_000_000,
    create(key) {
      const bus = createSqliteBus({ ...source, key })
      ready = createProjection(bus, { initial: 0, reduce: () => ++reduced, storeAs }).ready
      return bus
    },
  })
  const bus = rooms.get('room')
  await ready
  while (bus.lastEventId < 4000) {
    const data = () => Buffer.alloc(20_000, 'x').toString()
    await Promise.all(Array.from({ length: 10 }, () => bus.publish({ type: 'saved', data: data() })))
  }
  let replayed = 0
  for await (const { id } of bus.subscribe({ lastEventId: 0 })) {
    if (id !== replayed + 1) break
    replayed++
  }
  const { published } = bus.stats()
  await rooms.close()
  process.send?.({ published, reduced, replayed })
}

void main()
