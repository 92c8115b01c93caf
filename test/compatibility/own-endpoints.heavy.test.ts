/** An application's own endpoint may send a snapshot and live events, and never `replay_complete`. */

import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { describe, expect, onTestFinished, test } from 'vitest'
import { type WatchStatus, watchBus } from '../../src/client/index.ts'
import { createStore } from '../../src/extensions/state/index.ts'
import { EventBus, type Frame } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { faultyFetch } from '../../src/testing/index.ts'
import { until } from '../support/until.ts'
import { RELEASES } from './fixtures.ts'
import { useVersions } from './rolling-deploy.ts'

const packageOf = useVersions()
const counting = { initial: 0, reduce: (count: number) => count + 1 }

describe.each(
  [...RELEASES, 'current'].flatMap((version) => [8000, 0].map((heartbeatMs) => ({ version, heartbeatMs }))),
)('on sseTransport of the $version version with heartbeatMs: $heartbeatMs', ({ version, heartbeatMs }) => {
  async function serve() {
    let connections = 0
    const server = createServer((req, res) => {
      const transport = packageOf(version).node.sseTransport(req, res, {
        epoch: 'e1',
        retryMs: 1,
        heartbeatMs,
      })
      void transport.send({ v: 1, type: 'snapshot', data: ++connections }, 1)
    })
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    onTestFinished(() => server.close().closeAllConnections())
    return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
  }

  test.each([false, true])('a store is live after each snapshot (longPolling: %s)', async (longPolling) => {
    const { server, url } = await serve()
    const store = createStore(url, { ...counting, longPolling })
    onTestFinished(store.close)
    await store.ready
    expect([store.status, store.getSnapshot()]).toEqual(['live', 1])
    server.closeAllConnections()
    await until(() => store.getSnapshot() === 2 && store.status === 'live')
  })

  test('watchBus is live after each snapshot', async () => {
    const { server, url } = await serve()
    const statuses: WatchStatus[] = []
    onTestFinished(watchBus(url, { onStatus: (status) => statuses.push(status) }))
    await until(() => statuses.includes('live'))
    server.closeAllConnections()
    await until(() => statuses.length >= 4)
    expect(statuses).toEqual(['connecting', 'live', 'reconnecting', 'live'])
  })
})

const unnamed = (frame: Frame) => `${frame.id ? `id: ${frame.id}\n` : ''}data: ${JSON.stringify(frame)}\n\n`

test.each([{}, { format: unnamed }, { headers: { 'cache-control': 'no-cache' } }])(
  'a store on sseResponse with %o still waits for the events after its snapshot',
  async (options) => {
    const bus = new EventBus()
    bus.publish({ type: 'tick' })
    const snapshot = () => ({ data: 0, lastEventId: 0 })
    const fetch = faultyFetch((request) => sseResponse(bus, request, { snapshot, ...options }), [], {
      chunkBytes: 1,
    })
    const store = createStore('/', { ...counting, fetch })
    onTestFinished(store.close)
    await store.ready
    expect(store.getSnapshot()).toBe(1)
  },
)
