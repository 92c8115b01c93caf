/** The end of a stream must not save the session that its request loaded, which is old by then. */

import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import compression from 'compression'
import express from 'express'
import session from 'express-session'
import { describe, expect, onTestFinished, test } from 'vitest'
import { disconnectUser, EventBus } from '../../../src/index.ts'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { serveChannels, serveSse, sseTransport, toNodeHandler } from '../../../src/server/node/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { scripted } from '../../support/fetch/answers.ts'
import { command } from '../../support/fetch/requests.ts'
import { newUser } from '../../support/users.ts'

/** A connection of channels outlasts the bus of one. */
function closing(bus: EventBus): AbortSignal {
  const controller = new AbortController()
  void bus
    .subscribe()
    .next()
    .then(() => controller.abort())
  return controller.signal
}

type Data = { user?: string | null; questions?: number }
const dataOf = (req: express.Request) => req.session as Data

async function site(...route: express.RequestHandler[]) {
  const app = express().use(session({ secret: 'test', resave: true, saveUninitialized: false }))
  app.get('/login', (req, res) => res.json(Object.assign(req.session, { user: 'ann', questions: 0 })))
  app.get('/destroy', (req, res) => req.session.destroy(() => res.end()))
  app.get('/clear', (req, res) => res.json(Object.assign(req.session, { user: null })))
  app.get('/me', (req, res) => res.json({ user: dataOf(req).user ?? null, questions: dataOf(req).questions }))
  app.all('/stream', ...route)
  const server = app.listen(0, '127.0.0.1')
  onTestFinished(() => void server.close().closeAllConnections())
  await once(server, 'listening')
  let cookie = ''
  async function send(path: string, method = 'GET', headers = {}): Promise<Response> {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${path}`
    const response = await fetch(url, { method, headers: { cookie, ...headers } })
    cookie = response.headers.get('set-cookie')?.split(';')[0] ?? cookie
    return response
  }
  return {
    send,
    get: async (path: string) => (await send(path)).text(),
    me: async () => (await send('me')).json(),
  }
}

describe.each<[string, (bus: EventBus) => express.RequestHandler[]]>([
  ['serveSse', (bus) => [(req, res) => serveSse(bus, req, res)]],
  ['serveSse behind compression', (bus) => [compression(), (req, res) => serveSse(bus, req, res)]],
  [
    'serveChannels',
    (bus) => [(req, res) => serveChannels(() => ({ bus }), req, res, { signal: closing(bus) })],
  ],
  ['sseResponse', (bus) => [toNodeHandler((request) => sseResponse(bus, request))]],
  [
    'sseTransport',
    (bus) => [
      async (req, res) => {
        const transport = sseTransport(req, res)
        await bus.subscribe().next()
        transport.close()
      },
    ],
  ],
])('the end of %s', (_, routeOf) => {
  test.each(['destroy', 'clear'])('does not undo a logout by %s', async (logout) => {
    const bus = new EventBus()
    const { send, get, me } = await site(...routeOf(bus))
    await get('login')
    const stream = await send('stream?channels=[["a"]]')
    await get(logout)
    bus.close()
    await stream.text()
    expect(await me()).toMatchObject({ user: null })
  })
})

test("a client's probe does not undo a logout during its lookup", async () => {
  const { send, get, me } = await site(async (req, res) => {
    await get('destroy')
    return serveSse(new EventBus(), req, res)
  })
  await get('login')
  expect((await send('stream', 'HEAD')).status).toBe(200)
  expect(await me()).toEqual({ user: null })
})

describe.each(['resumable', 'a plain handler'])('the stream of %s', (kind) => {
  async function asked(login = 'login') {
    const owner = newUser()
    const { calls, handler } = scripted({ headers: { 'content-type': 'text/event-stream' } })
    const count: express.RequestHandler = (req, _, next) => {
      dataOf(req).questions = (dataOf(req).questions ?? 0) + 1
      next()
    }
    const chat = kind === 'resumable' ? resumable(handler, { ownerOf: () => owner }) : handler
    const server = await site(count, toNodeHandler(chat))
    await server.get(login)
    const response = await server.send('stream', 'POST', { 'idempotency-key': 'k', ...command('start') })
    return { ...server, owner, response, end: () => calls[0]?.end() }
  }

  test.each(['login', 'me'])('still saves what its middleware has changed, after /%s', async (first) => {
    const { response, end, me } = await asked(first)
    end()
    await response.text()
    expect(await me()).toMatchObject({ questions: 1 })
  })

  test('does not revive a destroyed session', async () => {
    const { response, end, get, me } = await asked()
    await get('destroy')
    end()
    await response.text()
    expect(await me()).toEqual({ user: null })
  })

  if (kind !== 'resumable') return
  test('does not undo the logout that has ended it', async () => {
    const { response, end, get, me, owner } = await asked()
    await get('clear')
    await disconnectUser(owner)
    await response.text()
    expect(await me()).toMatchObject({ user: null })
    end()
  })
})
