/** A finished run holds no open bus on a persistent backend, and can still be read. */

import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { createSqliteBus } from '../../../src/backends/sqlite/index.ts'
import { type BusLike, BusRegistry, type PublishInput } from '../../../src/index.ts'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { scripted } from '../../support/fetch/answers.ts'
import { command, keyed, MARK, outcome } from '../../support/fetch/requests.ts'
import { TestDatabase } from '../../support/sqlite/database.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

/** Long enough for a retry and for the last sign of life, and far less than `keepMs`. */
const rest = () => vi.advanceTimersByTimeAsync(3000)

/** SQLite logs that can be unavailable, and a count of those that are open. */
function backend() {
  const file = new TestDatabase(':memory:')
  const buses: BusLike[] = []
  onTestFinished(() => {
    for (const bus of buses) bus.close()
    file.close()
  })
  const logs = {
    isDown: false,
    countOpen: () => buses.filter((bus) => !bus.closed).length,
    open(key: string): BusLike {
      reach()
      const bus = createSqliteBus({ database: file.database, key })
      const publish = bus.publish.bind(bus)
      buses.push(bus)
      return Object.assign(bus, {
        publish(input: PublishInput) {
          reach()
          return publish(input)
        },
      })
    },
  }
  function reach() {
    if (logs.isDown) throw Object.assign(new Error('down'), { code: 'backend_unavailable' })
  }
  return logs
}

test('a finished run closes its buses, and is replayed here and elsewhere', async () => {
  const { open, countOpen } = backend()
  const handler = vi.fn(() => new Response('text'))
  const start = () => resumable(handler, { open, ownerOf: () => 'ann', nameOf: () => 'chat' })
  const here = start()
  for (const route of [here, here, start()]) {
    expect(await outcome(route(keyed()))).toBe('200 text')
    await rest()
    expect(countOpen()).toBe(0)
  }
  expect(handler).toHaveBeenCalledOnce()
})

test('the process of a finished run serves it with its cookies, without the log', async () => {
  const logs = backend()
  const route = resumable(() => new Response('text', { headers: { 'set-cookie': 'a=1' } }), {
    open: logs.open,
  })
  const unread = await route(keyed(command('start')))
  await rest()
  expect(logs.countOpen()).toBe(0)
  logs.isDown = true
  expect(await outcome(unread)).toBe('200 text')
  const retry = await route(keyed(command('start')))
  expect(retry.headers.getSetCookie()).toEqual(['a=1'])
  expect(await outcome(retry)).toBe('200 text')
})

test('a process whose reader has left closes the bus when the run ends elsewhere', async () => {
  const { open, countOpen } = backend()
  const { calls, handler } = scripted()
  await resumable(handler, { open })(keyed())
  await (await resumable(handler, { open })(keyed())).body?.cancel()
  await rest()
  expect(countOpen()).toBeGreaterThan(0)
  calls[0]?.end()
  await rest()
  expect(countOpen()).toBe(0)
})

test.each([
  ['completes', '200 text'],
  ['is stopped', '410 run_stopped'],
])('a run that %s during an outage keeps its bus until that is stored', async (how, expected) => {
  const logs = backend()
  const { calls, handler } = scripted()
  const route = resumable(handler, { open: logs.open })
  const first = await route(keyed(command('start')))
  await rest()
  logs.isDown = true
  if (how === 'completes') {
    calls[0]?.write('text')
    calls[0]?.end()
  } else await route(keyed(command('stop', MARK, first)))
  await rest()
  expect(logs.countOpen()).toBe(1)
  logs.isDown = false
  await rest()
  expect(logs.countOpen()).toBe(0)
  expect(await outcome(resumable(handler, { open: logs.open })(keyed(command('start'))))).toBe(expected)
})

test('routes that share the buses of a registry close one when both have finished with it', async () => {
  const logs = backend()
  const registry = new BusRegistry({ create: logs.open })
  const open = (id: string) => registry.get(id)
  const { calls, handler } = scripted()
  await resumable(handler, { open })(keyed())
  const reader = (await resumable(handler, { open })(keyed())).body?.getReader()
  calls[0]?.write('text')
  await reader?.read()
  calls[0]?.end()
  await rest()
  expect(logs.countOpen()).toBe(1)
  expect(await reader?.read()).toEqual({ done: true, value: undefined })
  await rest()
  expect(logs.countOpen()).toBe(0)
})

test('a bus that a registry closes while a route waits for it is opened again', async () => {
  const registry = new BusRegistry({ create: backend().open })
  const { calls, handler } = scripted()
  await resumable(handler, { open: (id) => registry.get(id) })(keyed())
  async function openSlowly(id: string) {
    const bus = registry.get(id)
    await new Promise((resolve) => setTimeout(resolve, 100))
    return bus
  }
  const late = outcome(resumable(handler, { open: openSlowly })(keyed()))
  await vi.advanceTimersByTimeAsync(1)
  calls[0]?.write('text')
  calls[0]?.end()
  await rest()
  expect(await late).toBe('200 text')
})

test('a log in memory stays open for keepMs, since closing would erase it', async () => {
  const registry = new BusRegistry()
  const handler = vi.fn(() => new Response('text'))
  for (let routes = 0; routes < 2; routes++) {
    const route = resumable(handler, { open: (id) => registry.get(id), keepMs: 60_000 })
    expect(await outcome(route(keyed()))).toBe('200 text')
    await rest()
  }
  expect(handler).toHaveBeenCalledOnce()
  await vi.advanceTimersByTimeAsync(60_000)
  expect(registry.size).toBe(0)
})

test('a run that has left memory does not start again for a late retry', async () => {
  const handler = vi.fn(() => new Response('text'))
  const route = resumable(handler, { keepMs: 1000 })
  expect(await outcome(route(keyed()))).toBe('200 text')
  await vi.advanceTimersByTimeAsync(5000)
  expect(await outcome(route(keyed()))).toBe('410 bytes_gone')
  expect(handler).toHaveBeenCalledOnce()
})
