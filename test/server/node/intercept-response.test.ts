import { expect, it, vi } from 'vitest'
import type { Frame } from '../../../src/index.ts'
import { serveChannels, serveSse } from '../../../src/server/node/index.ts'
import { formatSseFrame } from '../../../src/wire/sse/index.ts'
import { heard, over } from '../../support/http/client.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { makeBus, publishNotes, serveBus } from '../../support/http/surfaces.ts'
import { hops, settle, until } from '../../support/until.ts'

it.each([
  ['end', 'follows', 'fast', ['first', 'queued', 'own']],
  ['end', 'follows', 'slow', ['first', 'queued', 'own']],
  ['write', 'follows', 'fast', ['first', 'queued', 'own']],
  ['write', 'does not flush', 'slow', ['first', 'own', 'queued']],
] as const)('res.%s() %s the queued events of a %s client', async (method, _, client, expected) => {
  const bus = makeBus()
  const { req, res, socket } = fakeExchange()
  const marks = () => Array.from(socket.received.text.matchAll(/<(\w+)>/g), ([, mark]) => mark)
  void serveSse(bus, req, res)
  await until(() => socket.received.cursors.length > 0)
  if (client === 'slow') socket.shut()
  publishNotes(bus, 1, '<first>'.padEnd(client === 'slow' ? 20_000 : 0))
  await until(() => socket.holding > 0 || marks().length > 0)
  publishNotes(bus, 1, '<queued>')
  res[method](': <own>\n\n')
  socket.open()
  await until(() => res.writableFinished || marks().length === 3)
  expect(marks()).toEqual(expected)
})

/** The client has its first cursor, and then reads nothing. */
async function stuckStream() {
  const bus = makeBus({ maxQueued: 1000 })
  const exchange = fakeExchange()
  void serveSse(bus, exchange.req, exchange.res)
  await until(() => exchange.socket.received.cursors.length > 0)
  exchange.socket.shut()
  return { bus, ...exchange }
}

it('res.end() moves only about 1 MiB of a queue into the socket', async () => {
  const { bus, res, socket } = await stuckStream()
  publishNotes(bus, 40, 'x'.repeat(50_000))
  res.end()
  expect(res.writableLength).toBeLessThan(1.1 * 2 ** 20)
  socket.destroy()
})

it('res.write() does not land inside a large event', async () => {
  const { bus, res, socket } = await stuckStream()
  const data = 'x'.repeat(300_000)
  publishNotes(bus, 1, data)
  await until(() => socket.holding > 0)
  res.write(': own\n\n')
  socket.open()
  await until(() => socket.received.ids.length === 1)
  expect([socket.received.comments, socket.received.text.includes(data)]).toEqual([['own'], true])
  socket.destroy()
})

it.each(['write', 'end'] as const)(
  'res.%s() after the end of the stream fails only its callback',
  async (method) => {
    const { bus, res, socket } = await stuckStream()
    const [onError, callback] = [vi.fn(), vi.fn()]
    res.on('error', onError)
    publishNotes(bus, 1)
    bus.end()
    await until(() => res.writableEnded)
    expect(res[method](': late\n\n') === (method === 'end' && res)).toBe(true)
    res[method](': late\n\n', 'utf8', callback)
    await settle()
    expect(callback.mock.calls).toMatchObject([[{ code: 'aborted' }]])
    expect(onError).not.toHaveBeenCalled()
    res.destroy(new Error('too slow'))
    expect(socket.destroyed).toBe(true)
  },
)

it.each(['in a microtask', 'by res.write()'])(
  'a format that writes to the response keeps the order of events that are read %s',
  async (how) => {
    const bus = makeBus()
    const { req, res, socket } = fakeExchange()
    const format = (frame: Frame) => {
      res.write(': formatting\n\n')
      return formatSseFrame(frame)
    }
    void serveSse(bus, req, res, { format })
    await until(() => socket.received.cursors.length > 0)
    publishNotes(bus, 3)
    if (how === 'by res.write()') res.write(': own\n\n')
    await until(() => socket.received.ids.length >= 3)
    publishNotes(bus, 1)
    await until(() => socket.received.ids.length >= 4)
    expect(socket.received.ids).toEqual([1, 2, 3, 4])
    socket.destroy()
  },
)

it('res.end() follows the queued events of a response with channels', async () => {
  const bus = makeBus()
  const { req, res, socket } = fakeExchange({ url: '/?channels=[["a"]]' })
  void serveChannels(() => ({ bus }), req, res)
  await until(() => socket.received.cursors.length > 0)
  publishNotes(bus, 2)
  res.end()
  await until(() => res.writableFinished)
  expect(socket.received.ids).toEqual([1, 2])
  socket.destroy()
})

it.each(['res.destroy()', 'bus.close()'])('%s follows the events of the same tick', async (how) => {
  const bus = makeBus()
  const server = await serveBus(bus, { closeTimeoutMs: 0 })
  const client = await server.open()
  await heard(client, ({ cursors }) => cursors.length > 0)
  const { res } = await server.exchange()
  for (const _ of [1, 2]) {
    publishNotes(bus, 1)
    await hops(20)
  }
  if (how === 'res.destroy()') res.destroy()
  else bus.close()
  await over(client)
  expect(client.transcript.ids).toEqual([1, 2])
})
