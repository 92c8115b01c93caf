/** A deploy drill: real processes that shut down with the manual's code, while slow POSTs and a crowd of clients keep running. */

import { readFile, writeFile } from 'node:fs/promises'
import { Agent, request } from 'node:http'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { watchBus } from '../../src/client/index.ts'
import { link, ROOT, usePackedProject } from '../package/support/project.ts'
import { range } from '../support/bus/frames.ts'
import { printedWith } from '../support/manual/printed.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { until } from '../support/until.ts'
import { describeHost, serve, temporaryFolder } from './support.ts'

const CLIENTS = 200
const PATIENCE_MS = 60_000

const BUSES = {
  sqlite: `
    import { createSqliteBus } from 'resumable-bus/sqlite'
    const bus = createSqliteBus({ file: process.env.BACKEND, key: 'room' })`,
  postgres: `
    import pg from 'pg'
    import { createPostgresBus } from 'resumable-bus/postgres'
    const pool = new pg.Pool({ connectionString: process.env.BACKEND, allowExitOnIdle: true })
    const bus = await createPostgresBus({ pool, key: 'room' })`,
  redis: `
    import { createClient } from 'redis'
    import { createRedisBus } from 'resumable-bus/redis'
    const bus = await createRedisBus({ client: createClient({ url: process.env.BACKEND }), key: 'room' })`,
}

const APPS = {
  'node:http': `
    import { createServer } from 'node:http'
    import { text } from 'node:stream/consumers'
    import { serveSse } from 'resumable-bus/node'
    const server = createServer(async (req, res) => {
      if (req.method === 'GET') return serveSse(bus, req, res, { signal: stop.signal })
      await bus.publish({ type: 'said', data: await text(req) })
      res.end()
    }).listen(3000)
    ${printedWith('production/deploying.md', 'function shutDown')}`,
  Fastify: `
    ${printedWith('integrations/frameworks.md', 'preClose')}
    app.post('/', async ({ body }) => (await bus.publish({ type: 'said', data: body }), 'ok'))
    await app.listen({ host: '127.0.0.1' })`,
}

describeHost('a deploy', () => {
  const project = usePackedProject()
  beforeAll(() => link(project(), 'fastify', 'hono', '@hono/node-server', 'pg', 'redis'))

  test('with Hono ends its streams, and drains an unfinished response before the timeouts', async () => {
    const { directory } = project()
    const page = await readFile(join(ROOT, 'docs/production/deploying.md'), 'utf8')
    const drain = page.match(/await handler\.drain\(.*?\)/)?.[0]
    await writeFile(
      join(directory, 'hono.mts'),
      `import { EventBus } from 'resumable-bus'
      import { resumable } from 'resumable-bus/fetch'
      const bus = new EventBus()
      const handler = resumable(() => new Response(new ReadableStream({ start: (body) => body.enqueue(Buffer.from('hi')) })))
      ${printedWith('integrations/frameworks.md', 'new Hono()').replace('req.raw', '$&, { signal: stop.signal }')}
      app.post('/', (context) => handler(context.req.raw))
      ${printedWith('integrations/frameworks.md', '@hono/node-server')}
      ${printedWith('production/deploying.md', 'function shutDown').replace('stop.abort()', `$&; ${drain}; console.log('drained')`)}`,
    )
    const server = await serve(directory, ['hono.mts'], { NODE_NO_WARNINGS: '1' })
    const stream = await fetch(`${server.url}/events`)
    const headers = { 'idempotency-key': crypto.randomUUID() }
    const response = await fetch(server.url, { method: 'POST', headers })
    server.terminate()
    await stream.text()
    await expect(response.text()).rejects.toThrow()
    expect([await server.exited, server.output()]).toEqual([0, expect.stringContaining('drained')])
  })

  function drill(backend: keyof typeof BUSES, locate: () => Promise<string>) {
    test.each(Object.entries(APPS))(
      `on ${backend} with %s loses no event, and needs no resync`,
      async (_, app) => {
        const { directory } = project()
        await writeFile(join(directory, 'server.mts'), BUSES[backend] + app)
        const env = { BACKEND: await locate(), NODE_NO_WARNINGS: '1' }
        const start = () => serve(directory, ['server.mts'], env)
        // Where the load balancer sends new requests.
        let current = await start()

        const clients = range(1, CLIENTS).map(() => {
          const client = { texts: [] as unknown[], resets: 0, disconnects: 0 }
          const stop = watchBus('http://balancer.invalid/events', {
            fetch: (url, init) => fetch(`${url}`.replace('http://balancer.invalid', current.url), init),
            maxRetryMs: 1000,
            onReset: () => void client.resets++,
            onRetry: () => void client.disconnects++,
            onEvent: ({ data }) => void client.texts.push(data),
          })
          onTestFinished(() => stop())
          return client
        })
        const untilAll = (what: string, isDone: (client: (typeof clients)[number]) => boolean) =>
          until(() => clients.every(isDone), what, PATIENCE_MS)
        await untilAll('every client to connect', ({ resets }) => resets > 0)

        const agent = new Agent({ keepAlive: true })
        onTestFinished(() => agent.destroy())
        const stored: string[] = []
        /** The server's handler is running when `beforeBody` is called. */
        const post = (url: string, text: string, beforeBody = async () => {}) =>
          new Promise<boolean>((resolve) => {
            const headers = { expect: '100-continue', 'content-type': 'text/plain' }
            const req = request(url, { method: 'POST', agent, headers }, (res) => {
              if (res.statusCode === 200) stored.push(text)
              res.resume().on('end', () => resolve(res.statusCode === 200))
            })
            req.on('continue', () => beforeBody().then(() => req.end(text))).on('error', () => resolve(false))
          })

        for (const signal of ['SIGTERM', 'SIGINT'] as const) {
          const old = current
          current = await start()
          for (const client of clients) client.disconnects = 0
          let waiting = 0
          const slow = range(1, 10).map((n) =>
            post(old.url, `${signal} slow ${n}`, () => {
              if (++waiting === 10) old.terminate(signal)
              return untilAll('the streams to end', ({ disconnects }) => disconnects > 0)
            }),
          )
          // One request after the other on a keep-alive connection, until the process refuses.
          for (let n = 0; await post(old.url, `${signal} quick ${n}`); n++);
          expect(await Promise.all(slow)).not.toContain(false)
          expect([await old.exited, old.output()]).toEqual([0, ''])

          await post(current.url, `${signal} done`)
          await untilAll('every client to resume', ({ texts }) => texts.at(-1) === `${signal} done`)
        }

        const texts = clients[0]?.texts ?? []
        expect(texts).toEqual(expect.arrayContaining(stored))
        expect(new Set(texts).size).toBe(texts.length)
        for (const client of clients) expect(client).toMatchObject({ texts, resets: 1 })
      },
    )
  }

  drill('sqlite', async () => join(await temporaryFolder(), 'events.db'))
  describeOnPostgres('that rolls', () => drill('postgres', async () => (await PostgresServer.start()).url))
  describeOnRedis('that rolls', () => drill('redis', async () => (await RedisServer.start()).url))
})
