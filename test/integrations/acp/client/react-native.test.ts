import { runInNewContext } from 'node:vm'
import { build } from 'esbuild'
import { expect, it } from 'vitest'
import { INITIALIZE } from '../../../support/acp/bridge.ts'
import { userOf } from '../../../support/acp/client.ts'
import { deploy, isReopened } from '../../../support/acp/deployment.ts'
import { overWebSocket, SocketEnd } from '../../../support/acp/wires.ts'

/** As in React Native, the signal has neither `reason` nor `throwIfAborted`. */
class BareAbortController {
  readonly signal = Object.assign(new EventTarget(), { aborted: false })

  abort(): void {
    this.signal.aborted = true
    this.signal.dispatchEvent(new Event('abort'))
  }
}

const { outputFiles } = await build({
  entryPoints: ['src/integrations/acp/index.ts'],
  bundle: true,
  write: false,
  globalName: 'acp',
})
const acp: typeof import('../../../../src/integrations/acp/index.ts') = runInNewContext(
  `${outputFiles[0]?.text}; acp`,
  {
    ...{ ReadableStream, WritableStream, TextEncoder, TextDecoder, Headers, Request, URL, URLSearchParams },
    ...{ performance, setTimeout, clearTimeout, queueMicrotask },
    AbortController: BareAbortController,
    navigator: { product: 'ReactNative' },
  },
)

it("the HTTP client survives a restart on React Native's globals", async () => {
  const { server, restart } = deploy(overWebSocket)
  const user = userOf(
    acp.createAcpHttpStream('http://host/acp', {
      retryMs: 1,
      fetch: (url, init) => server.bridge.handleRequest(new Request(url, { ...init, signal: null })),
    }),
  )
  await user.start()
  await restart()
  await user.receives(isReopened)
  await user.close()
  expect(server.bridge.stats().connections).toBe(0)
})

it("the WebSocket client passes headers as React Native's third argument", async () => {
  let given: unknown[] = []
  class WebSocket extends SocketEnd {
    constructor(...args: unknown[]) {
      super()
      given = args
      this.tell('open')
    }
    override send(): void {
      this.tell('message', { data: '{"id":0,"result":{}}' })
    }
  }
  const headers = { authorization: 'Bearer token' }
  await userOf(acp.createAcpWebSocketStream('https://host/acp#top', { WebSocket, headers })).send(INITIALIZE)
  expect(given).toEqual(['wss://host/acp', undefined, { headers }])
})
