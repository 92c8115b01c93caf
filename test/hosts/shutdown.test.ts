/** The manual's shutdown recipes that need no build, as printed. Those of Next.js, SvelteKit and Nuxt are tested with their apps. */

import { once } from 'node:events'
import { symlink, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { WebSocket } from 'ws'
import { link, usePackedProject } from '../package/support/project.ts'
import { printedCode, printedWith } from '../support/manual/printed.ts'
import { until } from '../support/until.ts'
import {
  type Backend,
  beginShutdown,
  closingPool,
  expectExit,
  expectGracefulExit,
  openStream,
  ROUTER_BUILD,
  replaced,
  SAY_ROUTE,
  startRequest,
  testOnSharedBackends,
} from './shutdown-scene.ts'
import { describeHost, serve } from './support.ts'

const MODULES = join(import.meta.dirname, 'node_modules')
const DEPLOYING = 'production/deploying.md'
const SUBSCRIPTIONS = 'integrations/subscriptions.md'

const BUS = 'const bus = await openBus()'
const SHUT_DOWN = closingPool(printedWith(DEPLOYING, 'function shutDown'))

const QUERY = 'subscription { events { frame } }'
const SUBSCRIPTION_SERVERS = [
  {
    file: 'trpc-server.ts',
    path: '/events?input={}',
    socketPath: '/',
    protocols: [],
    messages: [{ id: 1, method: 'subscription', params: { path: 'events', input: {} } }],
  },
  {
    file: 'graphql-server.ts',
    path: `/graphql?query=${QUERY}`,
    socketPath: '/graphql',
    protocols: ['graphql-transport-ws'],
    messages: [{ type: 'connection_init' }, { id: '1', type: 'subscribe', payload: { query: QUERY } }],
  },
]

describeHost('a shutdown', () => {
  const project = usePackedProject()
  beforeAll(async () => {
    await link(project(), 'ws', 'zod')
    for (const name of ['@trpc', 'graphql-ws', 'graphql-yoga']) {
      await symlink(join(MODULES, name), join(project().directory, 'node_modules', name))
    }
  })

  async function start(backend: Backend, code: string[], ...host: string[]) {
    const { directory } = project()
    await writeFile(join(directory, 'server.mts'), code.join('\n'))
    // Without PORT, react-router-serve first listens to find a free one.
    return backend.serve(directory, [...host, 'server.mts'], { PORT: '3000' })
  }

  testOnSharedBackends('of react-router-serve stores the event of a running request', async (backend) => {
    const streams = printedWith(DEPLOYING, 'function streamEvents')
    const close = closingPool(printedWith(DEPLOYING, 'function close'))
    const host = join(MODULES, '.bin/react-router-serve')
    await expectGracefulExit(await start(backend, [BUS, streams, close, ROUTER_BUILD], host))
    expect(await backend.stored()).toMatchObject([{ type: 'said' }])
  })

  testOnSharedBackends(
    'after a drain for a load balancer stores the event of a running request',
    async (backend) => {
      const server = await start(backend, [
        BUS,
        printedWith('reference/server.md', 'SIGUSR2'),
        SAY_ROUTE,
        SHUT_DOWN,
      ])
      const streamEnd = await openStream(server.url)
      const finishRequest = await startRequest(`${server.url}/say`)
      server.terminate('SIGUSR2')
      await streamEnd()
      const later = await fetch(server.url)
      expect(later.headers.get('connection')).toBe('close')
      await later.text()

      await beginShutdown(server)
      await finishRequest()
      await expectExit(server)
      expect(await backend.stored()).toMatchObject([{ type: 'said' }])
    },
  )

  testOnSharedBackends('continues through a second signal', async (backend) => {
    const routes = printedWith('reference/server.md', 'SIGUSR2')
    const server = await start(backend, [BUS, routes, SAY_ROUTE, SHUT_DOWN])
    const finishRequest = await startRequest(`${server.url}/say`)

    await beginShutdown(server)
    server.terminate('SIGTERM')
    await finishRequest()
    await expectExit(server)
    expect(await backend.stored()).toMatchObject([{ type: 'said' }])
  })

  testOnSharedBackends('lets a chain of handlers finish, also for a running request', async (backend) => {
    const kitchen = `
      import { startRouter } from 'resumable-bus/router'
      const isShuttingDown = new Promise((resolve) => stop.signal.addEventListener('abort', resolve))
      const relay = (pattern, type) => ({ pattern, handle: () => isShuttingDown.then(() => void bus.publish({ type })) })
      routers.push(startRouter(bus, { handlers: [relay('priced', 'ticket'), relay('said', 'priced')] }))`
    const app = "const server = (await import('node:http')).createServer(() => {}).listen(3000)"
    const server = await start(backend, [BUS, app, SAY_ROUTE, SHUT_DOWN, kitchen])
    for (let n = 0; n < 20; n++) await (await startRequest(`${server.url}/say`))()
    const finishRequest = await startRequest(`${server.url}/say`)

    await beginShutdown(server)
    await finishRequest()
    await expectExit(server)
    expect((await backend.stored()).filter(({ type }) => type === 'ticket')).toHaveLength(21)
  })

  describe.each(SUBSCRIPTION_SERVERS)('of $file', ({ file, path, socketPath, protocols, messages }) => {
    async function startWith(code: string) {
      const { directory } = project()
      const bus = "import { EventBus } from 'resumable-bus'; const bus = new EventBus()"
      const recipe = replaced(printedCode(SUBSCRIPTIONS, file), "import { bus } from './bus.js'", bus)
      await writeFile(join(directory, 'server.mts'), `${recipe}\n${code}`)
      return serve(directory, ['server.mts'])
    }

    test('refuses the upgrade of another path if it is the only WebSocket server', async () => {
      const { url } = await startWith('')
      await expect(once(new WebSocket(`${url}/other`), 'open')).rejects.toThrow('socket hang up')
    })

    test('leaves other paths to a second WebSocket server, and survives a reset on an unknown path', async () => {
      const server = await startWith(`
        const other = new WebSocketServer({ noServer: true })
        server.on('upgrade', (req, socket, head) => {
          if (req.url === '/other') other.handleUpgrade(req, socket, head, (ws) => ws.close(4000))
          else console.log('not mine')
        })`)
      const stray = connect(server.port, '127.0.0.1')
      stray.write('GET /unknown HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n')
      await until(() => server.output().includes('not mine'))
      await once(stray.resetAndDestroy(), 'close')
      expect((await once(new WebSocket(`${server.url}/other`), 'close'))[0]).toBe(4000)
    })

    testOnSharedBackends(
      'drops its subscriptions, and stores the event of a running request',
      async (backend) => {
        const server = await start(backend, [
          replaced(printedCode(SUBSCRIPTIONS, file), "import { bus } from './bus.js'", BUS),
          SAY_ROUTE,
          replaced(SHUT_DOWN, 'function shutDown() {', `$&\n${printedCode(SUBSCRIPTIONS, 'shutdown.ts')}`),
        ])
        const streamEnd = await openStream(server.url + path, { headers: { accept: 'text/event-stream' } })
        const socket = new WebSocket(server.url + socketPath, protocols)
        onTestFinished(() => socket.terminate())
        let received = ''
        socket.on('message', (data) => {
          received += data
        })
        await once(socket, 'open')
        for (const message of messages) {
          socket.send(JSON.stringify(message))
          await once(socket, 'message')
        }
        await until(() => received.includes('replay_complete'))
        const closed = once(socket, 'close')
        const finishRequest = await startRequest(`${server.url}/say`)

        await beginShutdown(server)
        await finishRequest()
        await expectExit(server)
        expect(await backend.stored()).toMatchObject([{ type: 'said' }])
        // A client does not resume a subscription that has completed.
        await expect(streamEnd()).rejects.toThrow('terminated')
        await closed
        expect(received).not.toMatch(/"(complete|stopped)"/)
      },
    )
  })

  testOnSharedBackends('of the job server stores and sends the status of a running job', async (backend) => {
    let code = closingPool(printedWith('guides/jobs.md', 'startJob'))
    code = replaced(code, /new BusRegistry\(.*/, 'new BusRegistry({ create: (name) => openBus(name) })')
    code = replaced(code, 'sleep(50,', 'sleep(3_600_000,')
    code = replaced(code, /\/\/ The client\..*/s, 'server.listen(3000)')
    const server = await start(backend, [code])
    const id = await (await fetch(`${server.url}/jobs`, { method: 'POST' })).text()
    const streamEnd = await openStream(`${server.url}/jobs/${id}`)

    await beginShutdown(server)
    expect(await streamEnd()).toContain('restarting')
    await expectExit(server)
    expect(await backend.stored(`demo/${id}`)).toMatchObject([{ type: 'status', data: 'restarting' }])
  })

  testOnSharedBackends(
    'of resumable responses stores a run that finishes, and aborts one that does not',
    async (backend) => {
      const app = `
      import { createServer } from 'node:http'
      import { resumable } from 'resumable-bus/fetch'
      import { toNodeHandler } from 'resumable-bus/node'
      const respond = ({ url }) => new Response(new ReadableStream({
        start(body) {
          body.enqueue(Buffer.from('before'))
          if (url.endsWith('/finishing')) process.once('SIGUSR2', () => (body.enqueue(Buffer.from(' after')), body.close()))
        },
      }))
      const chat = resumable(respond, { open: (id) => openBus(id) })
      const server = createServer(toNodeHandler(chat)).listen(3000)`
      const drain = printedWith('guides/resumable-responses.md', 'chat.drain(').match(/^await .*/m)?.[0]
      const code = [BUS, app, replaced(SHUT_DOWN, /^ *await Promise.all\(\[closed/m, `${drain}\n$&`)]
      const run = (url: string, name: string) =>
        openStream(`${url}/${name}`, { method: 'POST', headers: { 'idempotency-key': name.repeat(4) } })
      const server = await start(backend, code)
      const finishing = await run(server.url, 'finishing')
      const endless = await run(server.url, 'endless')

      await beginShutdown(server)
      server.terminate('SIGUSR2')
      expect(await finishing()).toBe('before after')
      await expect(endless()).rejects.toThrow('terminated')
      await expectExit(server)

      const replayed = await run((await start(backend, code)).url, 'finishing')
      expect(await replayed()).toBe('before after')
    },
  )
})
