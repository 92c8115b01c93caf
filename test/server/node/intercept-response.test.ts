import { expect, it } from 'vitest'
import { serveSse } from '../../../src/server/node/index.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { makeBus, publishNotes } from '../../support/http/surfaces.ts'
import { until } from '../../support/until.ts'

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
