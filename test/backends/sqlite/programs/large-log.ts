/** Fills a room to ten times `maxTotalBytes` unless it is full, replays it, and reports what it has read. */

import { setImmediate as nextTurn } from 'node:timers/promises'
import { createSqliteBus } from '../../../../src/backends/sqlite/index.ts'
import { createProjection } from '../../../../src/extensions/state/index.ts'
import { BusRegistry } from '../../../../src/index.ts'
import { TestDatabase } from '../../../support/sqlite/database.ts'

const [path = '', storeAs = ''] = process.argv.slice(2)
const { source } = new TestDatabase(path)

async function main(): Promise<void> {
  let reduced = 0
  const rooms = new BusRegistry({
    maxTotalBytes: 8_000_000,
    create(key) {
      const bus = createSqliteBus({ ...source, key })
      createProjection(bus, { initial: 0, reduce: () => ++reduced, storeAs })
      return bus
    },
  })
  const bus = rooms.get('room')
  while (bus.lastEventId < 4000) {
    for (let n = 0; n < 10; n++) bus.publish({ type: 'saved', data: Buffer.alloc(20_000, 'x').toString() })
    await nextTurn()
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
