/** Several servers on one log, without a network between them. `processes.test.ts` has real processes and Redis. */

import { expect, onTestFinished, test, vi } from 'vitest'
import { EventBus, type EventBusOptions } from '../../../src/index.ts'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { scripted } from '../../support/fetch/answers.ts'

// Thousands of turns of the event loop, which a busy machine takes its time for.
vi.setConfig({ testTimeout: 30_000 })

const KEY = { 'idempotency-key': 'k' }

/** Servers on logs with these bounds. */
function pair(bounds: EventBusOptions) {
  const logs = new Map<string, EventBus>()
  const open = (id: string) => {
    const log = logs.get(id) ?? new EventBus(bounds)
    logs.set(id, log)
    // One server that closes a log leaves it to the other.
    return Object.assign(log, { close: () => {} })
  }
  const { calls, handler } = scripted()
  const ask = (server: (request: Request) => Promise<Response>, headers: Record<string, string> = {}) =>
    server(new Request('http://host/answer', { method: 'POST', headers: { ...KEY, ...headers } }))
  const start = () => resumable(handler, { open })
  const servers = { one: start(), other: start(), reader: start() }
  onTestFinished(async () => {
    await Promise.all(Object.values(servers).map((server) => server.drain(0)))
  })
  return { calls, logs, ask, ...servers }
}

/** Writes so many pieces, each of which is an event of the log while another server has a reader. */
async function writePieces(call: ReturnType<typeof scripted>['calls'][number] | undefined, count: number) {
  for (let piece = 0; piece < count; piece++) {
    call?.write(`${piece} `)
    await new Promise(setImmediate)
  }
}

const textOf = (count: number) => Array.from({ length: count }, (_, piece) => `${piece} `).join('')

test('an answer of more pieces than the log keeps is whole for a server that joins late', async () => {
  const { calls, logs, ask, one, other, reader } = pair({ ringSize: 4000 })
  await ask(one)
  const first = (await ask(reader)).text()
  await writePieces(calls[0], 4500)
  const joined = (await ask(other)).text()
  const resumed = (await ask(other, { range: 'bytes=10000-' })).text()
  calls[0]?.end()
  const text = textOf(4500)
  expect(await first).toBe(text)
  expect(await joined).toBe(text)
  expect(await resumed).toBe(text.slice(10_000))
  expect(Math.max(...Array.from(logs.values(), (log) => log.lastEventId))).toBeLessThan(5000)
  expect(calls).toHaveLength(1)
})

test('an answer of more bytes than the log keeps goes on at its end on a server that joins late', async () => {
  const { calls, ask, one, other } = pair({ maxRingBytes: 7 * 2 ** 20 })
  const first = (await ask(one)).text()
  const piece = 'x'.repeat(2 ** 16)
  for (let count = 0; count < 100; count++) {
    calls[0]?.write(piece)
    await new Promise(setImmediate)
  }
  calls[0]?.write('end')
  const size = 100 * 2 ** 16
  const resumed = await ask(other, { range: `bytes=${size - 10}-` })
  calls[0]?.end()
  expect(await resumed.text()).toBe('xxxxxxxxxxend')
  expect(await first).toHaveLength(size + 3)
})

test('a log that refuses the name of an answer is closed all the same', async () => {
  const refusing: EventBus[] = []
  const open = () => {
    const log = new EventBus()
    const publish = log.publish.bind(log)
    log.publish = (input) => {
      if (input.type !== 'run') return publish(input)
      refusing.push(log)
      throw new Error('the log is away')
    }
    return log
  }
  const { handler } = scripted()
  const wrapped = resumable(handler, { open, ownerOf: () => 'ann', nameOf: () => 'chat' })
  await wrapped(new Request('http://host/answer', { method: 'POST', headers: KEY })).catch(() => {})
  expect(refusing.map(({ closed }) => closed)).toEqual([true, true])
  await wrapped.drain(0)
})

test('a log that has lost its beginning starts no second run', async () => {
  const { calls, ask, one, other, reader } = pair({ ringSize: 100 })
  await ask(one)
  const text = (await ask(reader)).text()
  await writePieces(calls[0], 200)
  const late = await ask(other)
  expect([late.status, await late.json()]).toEqual([410, { code: 'bytes_gone' }])
  expect(await (await ask(other, { range: 'bytes=1-' })).json()).toEqual({ code: 'bytes_gone' })
  calls[0]?.end()
  await text
  expect(calls).toHaveLength(1)
})

test('a stop reaches the handler from the other server', async () => {
  const { calls, ask, one, other } = pair({})
  await ask(one)
  expect((await ask(other, { 'resumable-run': 'stop 0123456789abcdef' })).status).toBe(204)
  expect(calls[0]?.request.signal.aborted).toBe(true)
})
