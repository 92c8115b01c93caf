/** What every shutdown recipe faces: a shared backend, an open stream and a running request. */

import { once } from 'node:events'
import { request } from 'node:http'
import { connect } from 'node:net'
import { join } from 'node:path'
import pg from 'pg'
import { createClient } from 'redis'
import { expect, test } from 'vitest'
import { createPostgresBus } from '../../src/backends/postgres/index.ts'
import { createRedisBus } from '../../src/backends/redis/index.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { until, untilAsync, within } from '../support/until.ts'
import { serve } from './support.ts'

const PATIENCE_MS = 30_000
const PRELOAD = join(import.meta.dirname, 'shutdown-backend.mjs')

type Server = Awaited<ReturnType<typeof serve>>
export type Backend = ReturnType<typeof backendAt>

/** Adds a route that publishes to a recipe's `server`. */
export const SAY_ROUTE = `
  const [printedRoute] = server.listeners('request')
  server.off('request', printedRoute).on('request', async (req, res) => {
    if (req.url !== '/say') return printedRoute(req, res)
    await req.toArray()
    await bus.publish({ type: 'said' })
    res.end()
  })`

/** The server build of a React Router app with one resource route. */
export const ROUTER_BUILD = `
  const loader = ({ request }) => streamEvents(request)
  async function action({ request }) {
    await request.text()
    await bus.publish({ type: 'said' })
    return new Response()
  }
  export const routes = { events: { id: 'events', path: 'events', module: { loader, action } } }
  export const entry = { module: {} }, assets = { routes: {} }, future = {}, ssr = true, prerender = []
  export const publicPath = '/', assetsBuildDirectory = 'client', routeDiscovery = { mode: 'initial' }`

/** Like `replace`, but fails if the recipe no longer has that text. */
export function replaced(code: string, text: string | RegExp, replacement: string): string {
  expect(code).toMatch(text)
  return code.replace(text, replacement)
}

/** Does what the recipe's comment asks of the reader. */
export const closingPool = (code: string) =>
  replaced(code, '// then close your database pool', '\nawait globalThis.pool?.end()')

export function backendAt(url: string) {
  return {
    /** The server has the globals of shutdown-backend.mjs. */
    serve: (cwd: string, args: string[], env: NodeJS.ProcessEnv = {}) =>
      serve(cwd, ['--import', PRELOAD, ...args], { ...env, BACKEND: url }),

    /** The events that the next process finds. */
    async stored(key = 'app') {
      const pool = url.startsWith('postgres') ? new pg.Pool({ connectionString: url }) : undefined
      const bus = await (pool
        ? createPostgresBus({ pool, key })
        : createRedisBus({ client: createClient({ url }), key }))
      const events = []
      for await (const frame of bus.subscribe({ lastEventId: 0 })) {
        if (frame.id === undefined) break
        events.push(frame)
      }
      await bus.close()
      await pool?.end()
      return events
    },
  }
}

export function testOnSharedBackends(title: string, run: (backend: Backend) => Promise<void>): void {
  describeOnRedis('on Redis', () => test(title, async () => run(backendAt((await RedisServer.start()).url))))
  describeOnPostgres('on PostgreSQL', () =>
    test(title, async () => run(backendAt((await PostgresServer.start()).url))),
  )
}

/** Returns a function that waits for the stream's end, and rejects if its connection was dropped. */
export async function openStream(url: string, init?: RequestInit): Promise<() => Promise<string>> {
  const response = await fetch(url, init)
  expect(response.status).toBe(200)
  return () => within(response.text(), 'the stream to end', PATIENCE_MS)
}

/** Starts a POST, which runs until the returned function sends its body. */
export async function startRequest(url: string): Promise<() => Promise<void>> {
  const headers = { expect: '100-continue', 'content-type': 'application/json' }
  const req = request(url, { method: 'POST', agent: false, headers })
  const responded = once(req, 'response')
  await Promise.race([once(req, 'continue'), responded])
  return async () => {
    req.end('{"text":"hello"}')
    const [res] = await responded
    expect(res.resume().statusCode).toBeLessThan(300)
  }
}

/** Sends SIGTERM, and resolves when the server has stopped listening. */
export async function beginShutdown(server: Server): Promise<void> {
  server.terminate()
  await untilAsync(async () => {
    const socket = connect(server.port, '127.0.0.1')
    const isRefused = await once(socket, 'connect').then(
      () => false,
      () => true,
    )
    socket.destroy()
    return isRefused
  }, 'the server to stop listening')
}

/** Ways to begin a shutdown. None may cost a running request. */
export const SIGNALS = Object.entries({
  'one signal': beginShutdown,
  async 'two signals'(server: Server) {
    await beginShutdown(server)
    server.terminate()
  },
  async 'one signal with signal-exit loaded'(server: Server) {
    server.terminate('SIGURG')
    await until(() => server.output().includes('signal-exit is loaded'))
    await beginShutdown(server)
  },
})

export async function expectExit(server: Server, code: unknown = 0): Promise<void> {
  expect(await within(server.exited, 'the process to exit', PATIENCE_MS), server.output()).toEqual(code)
  expect(server.output()).not.toMatch(/resumable-bus:|error/i)
}

/** The request to `post` publishes only after the shutdown has ended the stream of `/events`. */
export async function expectGracefulExit(
  server: Server,
  { post = '/events', code = 0, begin = beginShutdown } = {},
): Promise<void> {
  const streamEnd = await openStream(`${server.url}/events`)
  const finishRequest = await startRequest(server.url + post)
  await begin(server)
  await streamEnd()
  await finishRequest()
  await expectExit(server, code)
}
