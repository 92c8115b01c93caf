/**
 * A server that is killed again and again: serves a bus in a file, and publishes to it in bursts of many sizes. It says each id
 * that `publish` has resolved with.
 */

import { createServer } from 'node:http'
import { createSqliteBus } from '../../../../src/backends/sqlite/index.ts'
import { serveSse } from '../../../../src/server/node/index.ts'
import { TestDatabase } from '../../../support/sqlite/database.ts'

const [path = '', port = '0'] = process.argv.slice(2)

const bus = createSqliteBus({ ...new TestDatabase(path).source, key: 'bus', ringSize: 1_000_000 })
const server = createServer((req, res) => void serveSse(bus, req, res, { retryMs: 0 }))

async function publishOn(burst: number): Promise<void> {
  const events = await Promise.all(
    Array.from({ length: burst }, (_, n) => bus.publish({ type: 'tick', data: { burst, n } })),
  )
  process.send?.({ published: events.at(-1)?.id })
  // Slow enough that the ring covers a client that waits to connect again.
  setTimeout(() => publishOn((burst * 7) % 23), 1)
}

server.listen(Number(port), '127.0.0.1', () => {
  process.send?.({
    port: (server.address() as { port: number }).port,
    epoch: bus.epoch,
    head: bus.lastEventId,
  })
  void publishOn(1)
})
