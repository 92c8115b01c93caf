/** Serves rooms with 500 KB of snapshot or replay each. The arguments are the backend and what is loaded. Sends its port. */

import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { type BusLike, EventBus } from '../../../src/index.ts'
import { serveChannels } from '../../../src/server/node/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'

const [backend, load] = process.argv.slice(2)
const rows = Array.from({ length: 50 }, () => 'x'.repeat(10_000))

async function openBus(): Promise<BusLike> {
  const log = new MemoryServer()
  const writer: BusLike = backend === 'log' ? await createLogBus(log.log()) : new EventBus()
  await Promise.all(rows.map((data) => writer.publish({ type: 'row', data })))
  // A bus that opens later has none of these events in memory, so each replay reads them from the log.
  return backend === 'log' ? createLogBus(log.log()) : writer
}

void openBus().then((bus) => {
  const snapshot = async () => ({ data: rows, lastEventId: bus.lastEventId })
  const source = load === 'snapshots' ? { bus, snapshot } : { bus }
  const server = createServer((req, res) => serveChannels(() => source, req, res))
  server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port))
})
