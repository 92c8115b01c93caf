import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import { createAcpHttpStream, createAcpWebSocketStream } from '../../../../src/integrations/acp/index.ts'
import { toNodeHandler, toNodeUpgradeHandler } from '../../../../src/server/node/index.ts'
import { until } from '../../../support/until.ts'
import { setupsOf } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import { deploy } from '../support/scenes.ts'

test.each(setupsOf(1))(
  'a client recognizes the agent limit over a real $transport connection',
  async (setup) => {
    const first = deploy(setup)
    const full = deploy(setup, { limits: { maxAgents: 1 } })
    await full.site.create({ query: '?other' })
    let { bridge } = first.site
    const server = createServer(toNodeHandler((request) => bridge.handleRequest(request))).listen(
      0,
      '127.0.0.1',
    )
    server.on(
      'upgrade',
      toNodeUpgradeHandler(
        (request) => bridge.handleUpgrade(request),
        new WebSocketServer({ noServer: true }),
      ),
    )
    onTestFinished(() => server.close().closeAllConnections())
    await once(server, 'listening')
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/acp`
    const page = await first.site.create({
      clients: {
        createAcpHttpStream: (_, options) => createAcpHttpStream(url, { ...options, fetch }),
        createAcpWebSocketStream: (_, options) => createAcpWebSocketStream(url, { ...options, WebSocket }),
      },
    })
    bridge = full.site.bridge
    await first.site.bridge.close()
    const prompted = page.prompt('go')
    await until(() => [...page.methods.values()].includes('session/prompt'))
    page.send({ method: 'session/cancel', params: { sessionId: SESSION } })
    expect(await prompted).toMatchObject({ result: { stopReason: 'cancelled' } })
  },
)
