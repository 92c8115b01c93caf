// Manual: docs/production/operations.md
import { createServer } from 'node:http'
import type { BusRegistry } from 'resumable-bus'
import type { LogBus } from 'resumable-bus/log'

export function createStatusServer(rooms: BusRegistry<Promise<LogBus>>, probe: Pick<LogBus, 'catchUp'>) {
  return createServer(async (req, res) => {
    if (req.url === '/ready')
      res.statusCode = await probe.catchUp().then(
        () => 200,
        () => 503,
      )
    else if (req.url === '/buses')
      res.write(JSON.stringify(rooms.entries().map(([name, bus]) => ({ name, ...bus.stats() }))))
    else if (req.url !== '/live') res.statusCode = 404
    res.end()
  })
}
