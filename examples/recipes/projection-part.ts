// Manual: docs/guides/snapshots.md
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { BusLike } from 'resumable-bus'
import { serveSse } from 'resumable-bus/node'
import type { Projection } from 'resumable-bus/state'

export function serveJob(
  bus: BusLike,
  projection: Projection<Record<string, unknown>>,
  jobId: string,
  req: IncomingMessage,
  res: ServerResponse,
  user: string | null, // null for a visitor
) {
  return serveSse(bus, req, res, {
    user,
    view: jobId,
    filter: (event) => event.path === jobId, // each event is published with its job's ID as `path`
    async snapshot() {
      await projection.ready
      const data = Object.fromEntries(Object.entries(projection.value).filter(([id]) => id === jobId))
      return { data, lastEventId: projection.lastEventId, epoch: projection.epoch }
    },
  })
}
