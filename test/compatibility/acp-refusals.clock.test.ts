/** Released clients compare these texts, so they are part of the protocol. They are spelled out here, so that rewording one fails. */

import { beforeEach, describe, expect, test } from 'vitest'
import { type Deployment, flush, setupsOf } from '../integrations/acp/support/deployment.ts'
import { Network } from '../integrations/acp/support/network.ts'
import { deploy, passSeconds } from '../integrations/acp/support/scenes.ts'
import { fakeClock } from '../support/http/surfaces.ts'

/** Its capabilities differ from a page's, so it cannot share that page's agent. */
const RECONNECT = JSON.stringify({
  jsonrpc: '2.0',
  id: 0,
  method: 'initialize',
  params: {
    protocolVersion: 1,
    clientCapabilities: { terminal: true },
    _meta: { 'resumable-bus': { reconnect: true } },
  },
})

async function overHttp(site: Deployment): Promise<object> {
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: RECONNECT }
  const response = await site.bridge.handleRequest(new Request('http://host/acp', init))
  return { status: response.status, body: await response.text() }
}

/** Resolves with the first message, or with the reason for the close. */
function overWebSocket(site: Deployment): Promise<object> {
  const { WebSocket } = new Network(site)
  const socket = new WebSocket('ws://host/acp') as WebSocket
  return new Promise((resolve) => {
    socket.addEventListener('open', () => socket.send(RECONNECT))
    socket.addEventListener('message', ({ data }) => resolve(JSON.parse(data)))
    socket.addEventListener('close', ({ reason }) => resolve({ reason }))
  })
}

beforeEach(() => void fakeClock())

describe.each(setupsOf(1))('over $transport', (setup) => {
  test.each([
    ['maxAgents', 'Too many agents'],
    ['maxAgentsPerOwner', 'Too many agents'],
    ['maxConnections', 'Too many connections to reconnect without a request'],
  ])('a reconnect at %s is refused with "%s"', async (limit, text) => {
    const { site, agent } = deploy(setup, { limits: { [limit]: 1 } })
    const page = await site.create({ clientCapabilities: { fs: { readTextFile: true } } })
    void page.prompt('go')
    await flush()
    agent.requestPermission()
    page.network.goOffline()
    await passSeconds(3)
    if (setup.transport === 'HTTP') expect(await overHttp(site)).toEqual({ status: 503, body: text })
    else expect(await overWebSocket(site)).toEqual({ reason: text })
  })
})

test('over WebSocket, an agent that does not start is reported as "Initialize failed"', async () => {
  const connectAgent = () => Promise.reject(new Error('no such program'))
  const { site } = deploy({ version: 1, transport: 'WebSocket' }, { connectAgent })
  expect(await overWebSocket(site)).toMatchObject({ error: { message: 'Initialize failed' } })
})
