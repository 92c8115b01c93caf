import { IncomingMessage, ServerResponse } from 'node:http'
import { connect, Socket } from 'node:net'
import { describe, expect, it, onTestFinished } from 'vitest'
import { serveSse, sseTransport, toNodeHandler } from '../../../src/server/node/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { serve } from '../../support/http/server.ts'
import { type AnyBus, makeBus, publishNotes } from '../../support/http/surfaces.ts'
import { settle, until } from '../../support/until.ts'

/** Sends requests without waiting for an answer. */
function pipeline(port: number, paths: readonly string[]) {
  const socket = connect(port, '127.0.0.1')
  onTestFinished(() => {
    socket.destroy()
  })
  let text = ''
  socket.on('data', (chunk: Buffer) => {
    text += chunk.toString()
  })
  socket.write(paths.map((path) => `GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`).join(''))
  return {
    socket,
    get text() {
      return text
    },
  }
}

type Handler = (req: IncomingMessage, res: ServerResponse) => Promise<void>

/** Calls the handler as a body parser does: at the end of the request, which closes right after that. */
function afterBody(handler: Handler): Handler {
  return (req, res) => new Promise((resolve) => req.resume().once('end', () => resolve(handler(req, res))))
}

const handlers: [string, (bus: AnyBus) => Handler][] = [
  ['serveSse', (bus) => (req, res) => serveSse(bus, req, res)],
  ['toNodeHandler', (bus) => toNodeHandler((request) => sseResponse(bus, request))],
  ['serveSse after a body parser', (bus) => afterBody((req, res) => serveSse(bus, req, res))],
  [
    'toNodeHandler after a body parser',
    (bus) => afterBody(toNodeHandler((request) => sseResponse(bus, request))),
  ],
]

describe.each(handlers)(
  'requests that a client sends without waiting for an answer (%s)',
  (_name, handlerOf) => {
    it('take one subscriber for each connection, and none once that is closed', async () => {
      const bus = makeBus()
      const warnings: Error[] = []
      const note = (warning: Error) => warnings.push(warning)
      process.on('warning', note)
      const server = await serve(handlerOf(bus))
      const { socket } = pipeline(server.port, Array(100).fill('/'))
      await until(() => server.exchanges.length === 100)
      await settle(5)
      expect(bus.subscriberCount).toBe(1)
      socket.destroy()
      await until(() => bus.subscriberCount === 0)
      await until(() => server.exchanges.every(({ settled }) => settled), 'all handlers to settle')
      process.off('warning', note)
      expect(warnings).toEqual([])
    })

    it('are served in their turn', async () => {
      const bus = makeBus()
      const stream = handlerOf(bus)
      let answer = () => {}
      const server = await serve((req, res) => {
        if (req.url === '/events') return stream(req, res)
        answer = () => res.end('first')
        return new Promise((resolve) => res.once('close', resolve))
      })
      const client = pipeline(server.port, ['/slow', '/events', '/events'])
      await until(() => server.exchanges.length === 3)
      await settle()
      expect(bus.subscriberCount).toBe(0)
      publishNotes(bus, 2)
      answer()
      await until(() => bus.subscriberCount === 1)
      publishNotes(bus, 1)
      await until(() => client.text.includes('id: e1:3'))
      expect(client.text).toMatch(/first.*id: e1:2\nevent: cursor/s)
      expect(server.exchanges[1]?.res.listenerCount('socket')).toBe(0)
    })
  },
)

it('closes a transport whose client leaves before its turn, also after a body parser', async () => {
  const server = await serve(
    afterBody(async (req, res) => {
      if (req.url === '/events') await sseTransport(req, res, { heartbeatMs: 0, stallTimeoutMs: 0 }).closed
    }),
  )
  const { socket } = pipeline(server.port, ['/unanswered', '/events'])
  const second = await server.exchange(1)
  await until(() => second.req.closed)
  expect(second.settled).toBe(false)
  socket.destroy()
  await until(() => second.settled, 'the second transport to close')
})

it('keeps one transport open for each connection: the others would never get their turn', async () => {
  const server = await serve((req, res) => sseTransport(req, res).closed)
  pipeline(server.port, ['/', '/', '/'])
  const last = await server.exchange(2)
  await until(() => last.settled, 'the last transport to close')
  expect(server.exchanges.map(({ settled }) => settled)).toEqual([false, true, true])
})

it.each<[string, (res: ServerResponse) => ServerResponse]>([
  ['a proxy', (res) => new Proxy(res, {})],
  ['a mock without a socket', () => new ServerResponse(new IncomingMessage(new Socket()))],
])('a response that is %s waits for no turn', (_, wrap) => {
  const bus = makeBus()
  const res = wrap(fakeExchange().res)
  void serveSse(bus, Object.assign(res.req, { method: 'GET' }), res)
  expect(bus.subscriberCount).toBe(1)
  res.emit('close')
})

it('lets a transport wait for its turn on a connection whose earlier transport has closed', async () => {
  const server = await serve((req, res) => req.url === '/events' && sseTransport(req, res).closed)
  const { socket } = pipeline(server.port, ['/events'])
  const first = await server.exchange()
  first.res.end()
  await first.done
  socket.write(['/unanswered', '/events'].map((path) => `GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`).join(''))
  expect((await server.exchange(2)).res.destroyed).toBe(false)
})
