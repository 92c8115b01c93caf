/** Lets a test decide how far a model or an agent in another process writes, so that no test depends on timing. */

import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { onTestFinished } from 'vitest'
import { until } from './until.ts'

export type Gate = Awaited<ReturnType<typeof createGate>>

/** The writer sends a request to `url` in place of each pause. The gate starts closed. */
export async function createGate() {
  const waiting = new Set<ServerResponse>()
  let allowed = 0
  function allow(pauses: number): void {
    allowed += pauses
    for (const res of waiting) {
      if (allowed === 0) return
      allowed--
      waiting.delete(res)
      res.writeHead(204).end()
    }
  }
  const server = createServer((_, res) => {
    waiting.add(res)
    res.once('close', () => waiting.delete(res))
    allow(0)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    /** Ends this many more pauses, now or when they come. */
    allow,
    /** Resolves once exactly this many writers are held. One that is aborted leaves. */
    holds: (writers: number) =>
      until(() => waiting.size === writers, `${writers} writers at the gate`, 60_000),
  }
}
