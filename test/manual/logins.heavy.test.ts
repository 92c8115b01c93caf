/** Each recipe that has a login, with a session lookup that is async and can fail. test/hosts has those that need a database or a build. */

import * as crypto from 'node:crypto'
import { EventEmitter, once } from 'node:events'
import * as http from 'node:http'
import type { AddressInfo } from 'node:net'
import * as timers from 'node:timers/promises'
import * as honoServer from '@hono/node-server'
import * as mcp from '@modelcontextprotocol/sdk/server/mcp.js'
import * as mcpHttp from '@modelcontextprotocol/sdk/server/streamableHttp.js'
import * as ai from 'ai'
import express from 'express'
import * as hono from 'hono'
import * as bodyLimit from 'hono/body-limit'
import { describe, expect, onTestFinished, test } from 'vitest'
import * as ws from 'ws'
import * as root from '../../src/index.ts'
import * as fetchModule from '../../src/integrations/fetch/index.ts'
import * as mcpStore from '../../src/integrations/mcp/index.ts'
import * as node from '../../src/server/node/index.ts'
import * as session from '../../src/server/session/index.ts'
import * as web from '../../src/server/web/index.ts'
import * as cursors from '../../src/wire/last-event-id/index.ts'
import { evaluate, printedCode, printedWith, recipeFile } from '../support/manual/printed.ts'
import { settle, until } from '../support/until.ts'

const MODULES = {
  'node:crypto': crypto,
  'node:http': http,
  'node:timers/promises': timers,
  '@hono/node-server': {
    serve: (options: object) => honoServer.serve({ ...options, overrideGlobalObjects: false } as never),
  },
  '@modelcontextprotocol/sdk/server/mcp.js': mcp,
  '@modelcontextprotocol/sdk/server/streamableHttp.js': mcpHttp,
  ai,
  express,
  hono,
  'hono/body-limit': bodyLimit,
  'resumable-bus': root,
  'resumable-bus/fetch': fetchModule,
  'resumable-bus/last-event-id': cursors,
  'resumable-bus/mcp': mcpStore,
  'resumable-bus/node': node,
  'resumable-bus/session': session,
  'resumable-bus/web': web,
  ws,
}

/** The cookie is the user. The lookup fails for `outage`, and waits for the event `continue` for `slow`. */
// biome-ignore lint/suspicious/noExplicitAny: each recipe has other exports
async function start(source: string, exported = ''): Promise<any> {
  const lookups = new EventEmitter()
  async function userOf(from: string | Request | http.IncomingMessage | undefined) {
    const headers = typeof from === 'object' ? from.headers : { cookie: from }
    const cookie = headers instanceof Headers ? headers.get('cookie') : headers.cookie
    await settle(1)
    if (cookie === 'outage') throw new Error('the session store is down')
    if (cookie === 'slow' && lookups.emit('begun', from)) await once(lookups, 'continue')
    return cookie || undefined
  }
  const code = (source.split(/^(?:\/\/ The client\.|let isClosing)/m)[0] as string)
    .replace(/^(export )?const userOf = .*/m, "import { userOf } from 'login'")
    .replace(/^(?:export const server = )?(createServer|serve|app\.listen)\(/m, 'const server = $1(')
    .replace(/\b3000\b/, '0')
  const recipe = evaluate<{ server: http.Server }>(`${code}\nexport { server, ${exported} }`, {
    ...MODULES,
    login: { userOf },
  })
  const { server } = recipe
  if (!/\.listen\(|port: 0/.test(code)) server.listen(0, '127.0.0.1')
  if (!server.address()) await once(server, 'listening')
  onTestFinished(() => {
    server.close()
    server.closeAllConnections?.()
  })
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`
  const send = (cookie: string, path: string, init: RequestInit = {}) =>
    fetch(`http://${host}${path}`, { ...init, headers: { cookie, ...init.headers } })
  return { ...recipe, host, lookups, send }
}

const POST = { method: 'POST' }
const MCP_HEADERS = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' }
const mcpPost = (message: object, headers = {}) => ({
  ...POST,
  headers: { ...MCP_HEADERS, ...headers },
  body: JSON.stringify({ jsonrpc: '2.0', id: 1, ...message }),
})
const INITIALIZE = mcpPost({
  method: 'initialize',
  params: { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: { name: 'test', version: '1' } },
})

describe.each([
  { file: 'jobs.ts', path: '/jobs/', init: POST, held: 'running' },
  { file: 'session/http.ts', path: '/', init: POST, held: 'sessions' },
  { file: 'mcp-server.ts', path: '/', init: INITIALIZE, held: 'sessions' },
])('$file', ({ file, path, init, held }) => {
  test('refuses a visitor and another user, and outlives a failed lookup', async () => {
    const { send } = await start(recipeFile(file))
    const created = await send('ann', path, init)
    const id = created.headers.get('mcp-session-id')
    const read = id
      ? [path, mcpPost({ method: 'ping' }, { 'mcp-session-id': id })]
      : [path + (await created.text())]
    const statuses = []
    for (const user of ['', 'outage', 'bo', 'ann']) statuses.push((await send(user, ...read)).status)
    expect(statuses).toEqual([401, 503, 404, 200])
  })

  test('starts nothing for a client that leaves during the lookup', async () => {
    const recipe = await start(recipeFile(file), held)
    const leave = new AbortController()
    const begun = once(recipe.lookups, 'begun')
    recipe.send('slow', path, { ...init, signal: leave.signal }).catch(() => {})
    const [{ socket }] = await begun
    leave.abort()
    await until(() => socket.closed)
    await settle()
    recipe.lookups.emit('continue')
    await settle()
    expect(recipe[held].size).toBe(0)
  })
})

describe('session/websocket.ts', () => {
  const connect = (host: string, cookie: string, id = '') =>
    new ws.WebSocket(`ws://${host}/?session=${id}`, { headers: { cookie } })
  const outcomeOf = (socket: ws.WebSocket) =>
    new Promise<string>((resolve) => {
      onTestFinished(() => socket.terminate())
      socket.on('message', (text) => resolve(`${text}`))
      socket.on('error', ({ message }) => resolve(message)).on('close', (_, reason) => resolve(`${reason}`))
    })

  test('refuses a visitor and another user, and outlives a failed lookup', async () => {
    const { host } = await start(recipeFile('session/websocket.ts'))
    const { session } = JSON.parse(await outcomeOf(connect(host, 'ann')))
    const outcomes = []
    for (const user of ['', 'outage', 'bo', 'ann'])
      outcomes.push(await outcomeOf(connect(host, user, session)))
    expect(outcomes).toEqual([
      'unauthorized',
      expect.stringContaining('503'),
      'gone',
      expect.stringContaining('one'),
    ])
  })

  test('refuses a page of another origin', async () => {
    const { host } = await start(recipeFile('session/websocket.ts'))
    const from = (origin: string) =>
      outcomeOf(new ws.WebSocket(`ws://${host}/`, { origin, headers: { cookie: 'ann' } }))
    expect(await from('http://127.0.0.1:3000')).toContain('session')
    for (const origin of ['https://other.example', 'null']) expect(await from(origin)).toContain('403')
  })

  test('does not complete the handshake during the lookup, and starts nothing for a client that leaves', async () => {
    const { host, lookups, server, sessions } = await start(recipeFile('session/websocket.ts'), 'sessions')
    const begun = once(lookups, 'begun')
    const client = connect(host, 'slow').on('error', () => {})
    const [{ socket }] = await begun
    expect(server.clients.size).toBe(0)
    client.terminate()
    await until(() => !socket.readable)
    lookups.emit('continue')
    await settle()
    expect(sessions.size).toBe(0)
  })
})

test('the routes of the AI SDK page keep a saved chat private', async () => {
  const { send, chats, runName } = await start(
    recipeFile('ai-sdk/create-chat.ts') + printedWith('integrations/ai-sdk.md', 'import express'),
  )
  chats.set(runName('ann', '1'), ['private'])
  const outcomes = []
  for (const user of ['', 'outage', 'bo', 'ann']) {
    const response = await send(user, '/api/chat/1')
    outcomes.push(response.ok ? await response.json() : response.status)
  }
  expect(outcomes).toEqual([401, 500, [], ['private']])
})

test('the Next.js chat routes refuse a visitor, and reject if the lookup fails', async () => {
  const ownerOf = async ({ headers }: Request) =>
    headers.has('cookie') ? Promise.reject(new Error('down')) : undefined
  for (const file of ['next/chat-route.ts', 'next/stream-route.ts']) {
    const [route] = Object.values(
      evaluate<Record<string, (...args: unknown[]) => Promise<Response>>>(recipeFile(file), {
        '@/lib/create-chat': { ownerOf },
      }),
    )
    expect((await route?.(new Request('http://host/'), {}))?.status).toBe(401)
    await expect(route?.(new Request('http://host/', { headers: { cookie: 'a' } }), {})).rejects.toThrow(
      'down',
    )
  }
})

describe('resumable-server.ts', () => {
  test('keeps a run private, and outlives a failed lookup', async () => {
    const { send, chat } = await start(recipeFile('resumable-server.ts'), 'chat')
    onTestFinished(() => chat.drain(0))
    await send('ann', '/chat/1', { ...POST, headers: { 'idempotency-key': 'k' }, body: 'word '.repeat(1000) })
    const statuses = []
    for (const user of ['', 'outage', 'bo', 'ann']) statuses.push((await send(user, '/chat/1')).status)
    expect(statuses).toEqual([401, 500, 204, 200])
  })

  test("serves Security's Hono route, whose stream ends at a logout", async () => {
    const { send } = await start(`
import { BusRegistry } from 'resumable-bus'
import { sseResponse } from 'resumable-bus/web'
${recipeFile('resumable-server.ts')}
const inboxes = new BusRegistry()
{ const userOf = async () => ({ id: 'ann' }); ${printedCode('production/security.md', 'hono.ts')} }`)
    const response = await send('ann', '/events')
    await root.disconnectUser('ann')
    expect([response.status, await response.text()]).toEqual([200, expect.stringContaining('retry')])
  })
})
