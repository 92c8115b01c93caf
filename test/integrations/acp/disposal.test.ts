import { client } from '@agentclientprotocol/sdk'
import { expect, test } from 'vitest'
import { attachSession, createAcpBridge, createAcpHttpStream } from '../../../src/integrations/acp/index.ts'
import { MockAgent } from '../../support/acp/agent.ts'
import { INITIALIZE, JSON_HEADERS } from '../../support/acp/bridge.ts'

test('a bridge closes at the end of an `await using` block', async () => {
  const bridge = createAcpBridge({ connectAgent: () => new MockAgent().stream })
  const initialize = async (): Promise<number> => {
    const init = { method: 'POST', headers: JSON_HEADERS, body: JSON.stringify(INITIALIZE) }
    return (await bridge.handleRequest(new Request('http://localhost/', init))).status
  }
  {
    await using _ = bridge
    expect(await initialize()).toBe(200)
  }
  expect(await initialize()).toBe(503)
})

test('an attached session closes at the end of an `await using` block', async () => {
  const stream = createAcpHttpStream('http://localhost/', { fetch: () => new Promise(() => {}) })
  const session = attachSession(client(), stream, { name: 'script', cwd: '/project', onReset() {} })
  {
    await using _ = session
  }
  expect(session.state.status).toBe('closed')
})
