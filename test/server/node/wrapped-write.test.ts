import { EventEmitter } from 'node:events'
import { expect, test } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { serveSse, toNodeHandler } from '../../../src/server/node/index.ts'
import { heard, over } from '../../support/http/client.ts'
import { serve } from '../../support/http/server.ts'
import { until } from '../../support/until.ts'
import { describeWrappedWrite, type Middleware } from './wrapped-write.ts'

const logger: Middleware = (_, res, next) => {
  const write = res.write.bind(res)
  res.write = ((chunk: Uint8Array) => void write(chunk)) as never
  next()
}

describeWrappedWrite('a logger', logger, { slowRoutes: ['serveSse'] })

test('a body that fails is torn although a logger drops the callback of `write`', async () => {
  const { readable, writable } = new TransformStream()
  const handler = toNodeHandler(() => new Response(readable))
  const server = await serve(
    (req, res) => new Promise((done) => logger(req, res, () => done(handler(req, res)))),
  )
  const writer = writable.getWriter()
  void writer.write(Buffer.from('data: one\n\n'))
  const client = await server.open()
  await heard(client, ({ bytes }) => bytes > 0)
  await writer.abort(Object.assign(new Error('stopped'), { code: 'aborted' }))
  await over(client)
  expect(client.torn).toBe(true)
})

test("a test's stub whose methods return nothing gets every event", async () => {
  const bus = new EventBus()
  const chunks: Uint8Array[] = []
  const methods = ['on', 'removeListener', 'writeHead', 'flushHeaders', 'end', 'destroy']
  const res = {
    ...Object.fromEntries(methods.map((name) => [name, () => {}])),
    write: (chunk: Uint8Array) => void chunks.push(chunk),
  }
  const req = Object.assign(new EventEmitter(), { method: 'GET', url: '/', headers: {} })
  const done = serveSse(bus, req as never, res as never)
  for (const data of ['one', 'two']) {
    bus.publish({ type: 'said', data })
    await until(() => chunks.join().includes(data))
  }
  req.emit('aborted')
  await done
})
