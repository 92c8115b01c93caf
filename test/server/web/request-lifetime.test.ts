import { expect, onTestFinished, test } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { createAcpBridge } from '../../../src/integrations/acp/index.ts'
import { channelsResponse, sseResponse, sseTransport } from '../../../src/server/web/index.ts'
import { collect } from '../../support/garbage.ts'

const ENDPOINT = 'http://localhost/?channels=[["room"]]'

async function acpStream(request: Request) {
  const bridge = createAcpBridge({
    connectAgent: () =>
      new TransformStream({
        transform: ({ id }, output) => output.enqueue({ jsonrpc: '2.0', id, result: { protocolVersion: 1 } }),
      }),
  })
  onTestFinished(() => bridge.close())
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params: { protocolVersion: 1 } })
  const { headers } = await bridge.handleRequest(
    new Request(ENDPOINT, { method: 'POST', headers: { 'content-type': 'application/json' }, body }),
  )
  request.headers.set('acp-connection-id', `${headers.get('acp-connection-id')}`)
  return { response: await bridge.handleRequest(request) }
}

test.each<[string, (request: Request) => Promise<{ response: Response }>]>([
  ['sseResponse', async (request) => ({ response: sseResponse(new EventBus(), request) })],
  [
    'channelsResponse',
    async (request) => ({ response: await channelsResponse(() => ({ bus: new EventBus() }), request) }),
  ],
  ['sseTransport', async (request) => sseTransport(request)],
  ['an ACP stream', acpStream],
])('%s keeps its Request until an abort has closed the body', async (_, respond) => {
  const client = new AbortController()
  const request = new WeakRef(
    new Request(ENDPOINT, { signal: client.signal, headers: { accept: 'text/event-stream' } }),
  )
  const opened = await respond(request.deref() as Request)
  const text = opened.response.text()
  await collect()
  expect(request.deref() !== undefined).toBe(true)
  client.abort()
  await text
  await collect()
  expect([opened.response.status, request.deref()]).toEqual([200, undefined])
})
