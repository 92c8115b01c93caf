import { once } from 'node:events'
import { createServer } from 'node:http'
import { expect, it } from 'vitest'
import { WebSocket } from 'ws'
import { createAcpWebSocketStream } from '../../../../src/integrations/acp/index.ts'
import { INITIALIZE } from '../../../support/acp/bridge.ts'
import { userOf } from '../../../support/acp/client.ts'
import { SocketEnd } from '../../../support/acp/wires.ts'
import { listen } from '../../../support/http/write-rules.ts'
import { within } from '../../../support/until.ts'

it('a handshake that fails without a `close` event is no timeout', async () => {
  class Refused extends SocketEnd {
    constructor() {
      super()
      this.tell('error', { message: 'no handshake' })
    }
  }
  const user = userOf(createAcpWebSocketStream('ws://host/acp', { WebSocket: Refused }))
  await expect(user.send(INITIALIZE)).rejects.toMatchObject({
    code: 'connection_lost',
    cause: 'no handshake',
  })
})

it('an error of an open socket does not hide its close code', async () => {
  class Broken extends SocketEnd {
    constructor() {
      super()
      this.tell('open')
    }
    override send(): void {
      this.tell('error')
      this.tell('close', { code: 1009, reason: '' })
    }
  }
  const user = userOf(createAcpWebSocketStream('ws://host/acp', { WebSocket: Broken }))
  await expect(user.send(INITIALIZE)).rejects.toThrow('1009')
})

it('`ws` closes the connection of a rejected handshake, which a proxy would keep open', async () => {
  const proxy = createServer({ keepAliveTimeout: 75_000 }, (_, res) => res.writeHead(401).end('wrong token'))
  const { host, port } = await listen(proxy)
  const closed = once(proxy, 'connection').then(
    ([socket]) => new Promise((resolve) => socket.on('close', resolve)),
  )
  const user = userOf(createAcpWebSocketStream(`ws://${host}:${port}/acp`, { WebSocket }))
  await expect(user.send(INITIALIZE)).rejects.toMatchObject({ status: 401, body: 'wrong token' })
  await within(closed, 'the end of the connection')
})
