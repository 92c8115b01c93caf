// Manual: docs/production/operations.md
import { createServer } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import type { BusRegistry } from 'resumable-bus'
import type { LogBus } from 'resumable-bus/log'
import type { Projection } from 'resumable-bus/state'

/** A projection that failed may be waiting to retry, with `ready` pending. */
export const isCurrent = (projection: Projection<unknown>) =>
  Promise.race([projection.ready.then(() => true), delay(500, false)]).catch(() => false)

export function createStatusServer(
  rooms: BusRegistry<Promise<LogBus>>,
  probe: Pick<LogBus, 'catchUp'>,
  projections?: WeakMap<object, Projection<unknown>>,
) {
  async function staleRooms() {
    const names = rooms.entries().map(async ([name, bus]) => {
      const projection = projections?.get(bus)
      return projection && !(await isCurrent(projection)) ? [name] : []
    })
    return (await Promise.all(names)).flat()
  }

  return createServer(async (req, res) => {
    if (req.url === '/ready')
      res.statusCode = await probe.catchUp().then(
        () => 200,
        () => 503,
      )
    else if (req.url === '/projections') {
      const names = await staleRooms()
      res.writeHead(names.length > 0 ? 503 : 200).write(JSON.stringify(names))
    } else if (req.url === '/buses')
      res.write(JSON.stringify(rooms.entries().map(([name, bus]) => ({ name, ...bus.stats() }))))
    else if (req.url !== '/live') res.statusCode = 404
    res.end()
  })
}
