import { expect, onTestFinished, test } from 'vitest'
import { createAcpBridge } from '../../../../src/integrations/acp/index.ts'
import { StoringAgents } from '../support/storing-agents.ts'

test('a new agent is still reported as new when a reconnect repeats its initialize', async () => {
  const bridge = createAcpBridge({ connectAgent: new StoringAgents(1).connect, authorize: () => 'ada' })
  onTestFinished(() => bridge.close())
  async function reconnect(connection: string | null) {
    const params = { protocolVersion: 1, _meta: { 'resumable-bus': { client: 'page', connection } } }
    const response = await bridge.handleRequest(
      new Request('http://localhost/acp', {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ jsonrpc: '2.0', id: 0, method: 'initialize', params }),
      }),
    )
    const isSameAgent = (await response.text()).includes('openRequests')
    return { id: response.headers.get('acp-connection-id'), isSameAgent }
  }
  await reconnect('old')
  const retry = await reconnect('old')
  expect([retry.isSameAgent, (await reconnect(retry.id)).isSameAgent]).toEqual([false, true])
})
