import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { describe, expect, onTestFinished, test } from 'vitest'
import { until } from '../support/until.ts'
import { ORDERS, useVersions } from './rolling-deploy.ts'

const packageOf = useVersions()

describe.each(ORDERS)('a client of the %s version and a server of the %s one', (clientName, serverName) => {
  test.each([
    { source: 'stream', longPolling: false },
    { source: 'stream', longPolling: true },
    { source: 'channel', longPolling: false, method: 'GET' },
    { source: 'channel', longPolling: false, method: 'POST' },
    { source: 'channel', longPolling: true, method: 'POST' },
  ] as const)('keep a store exact across disconnects: %o', async ({ source, ...options }) => {
    const [page, app] = [packageOf(clientName), packageOf(serverName)]
    const counting = { initial: 0, reduce: (count: number) => count + 1 }
    const bus = new app.core.EventBus()
    const snapshot = app.state.createProjection(bus, counting)
    const endpoint = { retryMs: 1, maxDurationMs: 1000 }
    const server = createServer((req, res) =>
      source === 'stream'
        ? app.node.serveSse(bus, req, res, { ...endpoint, snapshot })
        : app.node.serveChannels(() => ({ bus, snapshot }), req, res, endpoint),
    )
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    onTestFinished(() => server.close().closeAllConnections())
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    using channels = page.client.connectChannels(url, options)
    const store =
      source === 'stream'
        ? page.state.createStore(url, { ...counting, ...options })
        : page.state.createStore(channels.channel('room'), counting)
    onTestFinished(() => store.close())
    await store.ready
    for (const count of [1, 2]) {
      server.closeAllConnections()
      bus.publish({ type: 'tick' })
      await until(() => store.getSnapshot() >= count)
      expect(store.getSnapshot()).toBe(count)
    }
  })
})
