import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { describe, expect, it, onTestFinished } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import {
  type AcpHttpStreamOptions,
  createAcpHttpStream,
  createAcpWebSocketStream,
} from '../../../../src/integrations/acp/index.ts'
import { toNodeHandler, toNodeUpgradeHandler } from '../../../../src/server/node/index.ts'
import { userOf } from '../../../support/acp/client.ts'
import { deploy, isReopened } from '../../../support/acp/deployment.ts'
import { overWebSocket } from '../../../support/acp/wires.ts'
import { until } from '../../../support/until.ts'

type Open = typeof createAcpHttpStream

/** A client whose bridge restarts behind a gateway. The gateway sends `head`, and never finishes, until `recover` is called. */
async function outage(open: Open, head: string, options: AcpHttpStreamOptions = {}) {
  const { server, restart } = deploy(overWebSocket)
  const onRequest = toNodeHandler((request) => server.bridge.handleRequest(request))
  const onUpgrade = toNodeUpgradeHandler(
    (request) => server.bridge.handleUpgrade(request),
    new WebSocketServer({ noServer: true }),
  )
  let isDown = false
  const rejection = `HTTP/1.1 ${head}\r\nConnection: close\r\n\r\n`
  const gateway = createServer((req, res) => (isDown ? req.socket.write(rejection) : onRequest(req, res)))
  gateway.on('upgrade', (req, socket, rest) =>
    isDown ? socket.write(rejection) : onUpgrade(req, socket, rest),
  )
  const sockets: Socket[] = []
  gateway.on('connection', (socket) => sockets.push(socket.on('error', () => {})))
  await once(gateway.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => {
    gateway.close()
    for (const socket of sockets) socket.destroy()
  })
  const delays: number[] = []
  const user = userOf(
    open(`http://127.0.0.1:${(gateway.address() as AddressInfo).port}`, {
      retryMs: 1,
      onRetry: ({ delayMs }) => delays.push(delayMs),
      ...options,
    }),
  )
  await user.start()
  isDown = true
  await restart()
  const recover = () => {
    isDown = false
  }
  return { user, delays, recover }
}

const EMPTY = '\r\nContent-Length: 0'

describe.each<[string, Open]>([
  ['HTTP', createAcpHttpStream],
  ['WebSocket', (url, options) => createAcpWebSocketStream(url, { ...options, WebSocket })],
])('a reconnecting client over %s', (_, open) => {
  it.each([404, 502, 503, 504])("outlasts a gateway's %d", async (status) => {
    const { user, delays, recover } = await outage(open, `${status} No${EMPTY}`)
    await until(() => delays.length > 3)
    recover()
    expect((await user.receives(isReopened)).params.sessionId).toBe('s')
  })

  it('honors Retry-After', async () => {
    const { delays } = await outage(open, `503 No\r\nRetry-After: 77${EMPTY}`)
    await until(() => delays.includes(77_000))
  })

  // At the same time, since each waits a second for the body.
  it('fails on a final 403 or 404, even if its body never ends', async () => {
    const failureOn = async (status: number) => {
      const { user } = await outage(open, `${status} No`, { notFoundGraceMs: 0 })
      await until(() => user.outcome() !== undefined, `the failure on ${status}`)
      return user.outcome()
    }
    expect(await Promise.all([403, 404].map(failureOn))).toMatchObject([
      { status: 403, code: 'forbidden' },
      { status: 404, code: 'not_found' },
    ])
  })
})
