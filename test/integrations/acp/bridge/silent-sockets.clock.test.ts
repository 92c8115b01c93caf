import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import { toNodeUpgradeHandler } from '../../../../src/server/node/index.ts'
import { INITIALIZE } from '../../../support/acp/bridge.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { deploy, openWith } from '../support/scenes.ts'
import { StoringAgents } from '../support/storing-agents.ts'
import { rawSocket } from './raw-socket.ts'

const HEARTBEAT_MS = 8000

describe.each([
  { version: 1, terms: {} },
  { version: 1, terms: { resume: 1 } },
  { version: 2, terms: { resume: 1 } },
] as const)('a socket of ws in version $version with the terms $terms', ({ version, terms }) => {
  /** A client with a session, which has stopped reading. */
  async function asleep() {
    fakeClock()
    const { site } = deploy(
      { version, transport: 'WebSocket' },
      { connectAgent: new StoringAgents(version).connect },
    )
    const sockets = new WebSocketServer({ noServer: true })
    const server = createServer().on('upgrade', toNodeUpgradeHandler(site.bridge.handleUpgrade, sockets))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const client = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}/acp`)
    onTestFinished(() => {
      client.terminate()
      server.close()
    })
    const [[tcpSocket]] = await Promise.all([once(server, 'connection'), once(client, 'open')])
    const params = { protocolVersion: version, _meta: { 'resumable-bus': terms } }
    for (const [id, method] of ['initialize', 'session/new'].entries()) {
      client.send(JSON.stringify({ jsonrpc: '2.0', id, method, params }))
      await once(client, 'message')
    }
    client.pause()
    async function openElsewhere() {
      const { error } = await openWith(await site.connect({ query: '?other' }), { sessionId: 's0' })
      return error?.data.code ?? 'opened'
    }
    return { site, client, tcpSocket, accepted: [...sockets.clients][0] as WebSocket, openElsewhere }
  }

  test('gives way after two missed pongs', async () => {
    const { openElsewhere } = await asleep()
    vi.advanceTimersByTime(2 * HEARTBEAT_MS)
    expect(await openElsewhere()).toBe('session_in_use')
    vi.advanceTimersByTime(HEARTBEAT_MS)
    expect(await openElsewhere()).toBe('opened')
  })

  test('counts as connected again with its next pong', async () => {
    const { client, accepted, openElsewhere } = await asleep()
    vi.advanceTimersByTime(3 * HEARTBEAT_MS + 299_000)
    client.resume()
    await once(accepted, 'pong')
    vi.advanceTimersByTime(2000)
    expect(await openElsewhere()).toBe('session_in_use')
  })

  test('stays connected while a message is arriving', async () => {
    const { client, tcpSocket, openElsewhere } = await asleep()
    for (let beat = 0; beat < 5; beat++) {
      client.send(' ', { fin: false })
      await once(tcpSocket, 'data')
      vi.advanceTimersByTime(HEARTBEAT_MS)
    }
    expect(await openElsewhere()).toBe('session_in_use')
  })

  test('expires after five silent minutes, with the code that makes a client reconnect', async () => {
    const { site, client } = await asleep()
    vi.advanceTimersByTime(3 * HEARTBEAT_MS + 300_000)
    expect(site.bridge.stats().connections).toBe(0)
    client.resume()
    expect((await once(client, 'close'))[0]).toBe(1012)
  })
})

test('heartbeats do not accumulate in a socket that is not read', async () => {
  const clock = fakeClock()
  const params = { protocolVersion: 1, _meta: { 'resumable-bus': { resume: 1 } } }
  const { site } = deploy({ version: 1, transport: 'WebSocket' })
  const { socket, read } = await rawSocket(site, JSON.stringify({ ...INITIALIZE, params }))
  await clock.pass(0)
  read.length = 0
  socket.bufferedAmount = 1
  await clock.pass(3 * HEARTBEAT_MS)
  expect(read).toEqual([])
  socket.bufferedAmount = 0
  await clock.pass(HEARTBEAT_MS)
  expect(read).toHaveLength(1)
})
