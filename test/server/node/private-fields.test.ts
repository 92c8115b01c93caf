/** If one of these fails, Node.js has changed a private field. */

import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { queuedBytesOf, resetOnDestroy, responseOn } from '../../../src/server/node/private-fields.ts'

async function exchange() {
  const server = createServer()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
  onTestFinished(() => {
    client.destroy()
    server.close().closeAllConnections()
  })
  client.write('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n')
  const res: ServerResponse = (await once(server, 'request'))[1]
  return { client, res, socket: res.socket as Socket }
}

test('a socket knows its response', async () => {
  const { res, socket } = await exchange()
  expect(responseOn(socket)).toBe(res)
})

// Windows accepts a write whole.
test.skipIf(process.platform === 'win32')('a socket knows how much of a large write is left', async () => {
  const { socket } = await exchange()
  socket.write(Buffer.alloc(2 ** 26))
  expect(queuedBytesOf(socket)).toBeGreaterThan(0)
})

test('a socket can be reset when it is destroyed', async () => {
  const { client, socket } = await exchange()
  resetOnDestroy(socket)
  socket.destroy()
  await expect(once(client.resume(), 'end')).rejects.toMatchObject({ code: 'ECONNRESET' })
})
