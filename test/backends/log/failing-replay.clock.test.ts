/** The backend refuses the second page of a replay. No consumer may take the first page for the whole. */

import { expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { AwaitService, handleEvents } from '../../../src/extensions/router/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { createEventStore } from '../../../src/integrations/mcp/index.ts'
import { ResumableSession } from '../../../src/server/session/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { scripted } from '../../support/fetch/answers.ts'
import { command, keyed, MARK } from '../../support/fetch/requests.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode, publishTogether } from '../../support/log/shared-bus.ts'
import { runUntil } from '../../support/network/unreliable-network.ts'
import { until } from '../../support/until.ts'

const DENIED = { code: 'denied' }

async function openFailing(server: MemoryServer) {
  const log = server.log()
  const state = { isDenied: false }
  const read: typeof log.read = async (afterId, toId) => {
    if (state.isDenied && afterId >= 3) throw Object.assign(new Error('denied'), DENIED)
    return log.read(afterId, toId)
  }
  const { bus } = await openNode((options) => createLogBus({ ...log, read }, options))
  state.isDenied = true
  return { bus, state }
}

async function setUp() {
  const server = new MemoryServer({ pageSize: 3, delay: () => Promise.resolve() })
  const { bus: writer } = await openNode((options) => createLogBus(server.log(), options))
  await publishTogether(writer, 9)
  return { server, writer, ...(await openFailing(server)) }
}

test('a projection stores nothing, and completes the replay when the backend allows it', async () => {
  const clock = fakeClock()
  const { server, bus, state } = await setUp()
  const count = createProjection(bus, { initial: 0, reduce: (n) => n + 1, storeAs: 'count' })
  await expect(count.ready).rejects.toMatchObject(DENIED)
  await bus.publish({ type: 'tick' })
  await clock.pass(5000)
  expect([count.value, count.lastEventId, server.stored?.states.size]).toEqual([3, 3, 0])
  state.isDenied = false
  await runUntil(count.ready)
  await bus.close()
  expect(server.stored?.states.get('count')).toMatchObject({ json: '10', lastEventId: 10 })
})

test('a handler reports the error and stops at its position', async () => {
  const { bus } = await setUp()
  const onError = vi.fn()
  const handler = handleEvents(bus, { lastEventId: 0, onError }, () => new Promise(setImmediate))
  await until(() => handler.closed)
  expect([handler.position, onError.mock.calls[0]?.[0]]).toMatchObject([3, DENIED])
})

test('a wait rejects', async () => {
  const { bus } = await setUp()
  const reply = new AwaitService(bus).await({ type: 'tick', since: 0, where: ({ id }) => id === 9 })
  await expect(reply).rejects.toMatchObject(DENIED)
})

test('a session closes its transport before replay_complete', async () => {
  const { bus } = await setUp()
  const [send, close] = [vi.fn(), vi.fn()]
  using session = new ResumableSession({ id: 'id', bus })
  session.attach({ send, close, isClosed: false, closed: new Promise(() => {}) }, { lastEventId: 0 })
  await until(() => close.mock.calls.length > 0)
  expect(send.mock.calls.map(([, id]) => id)).toEqual([1, 2, 3])
})

test('a stream ends before replay_complete', async () => {
  const { bus } = await setUp()
  const headers = { 'last-event-id': `${bus.epoch}:0` }
  const text = await sseResponse(bus, new Request('http://localhost/', { headers })).text()
  expect(text.match(/^event: (?!cursor).*/gm)).toEqual(Array(3).fill('event: tick'))
})

test('an MCP replay rejects', async () => {
  const server = new MemoryServer({ pageSize: 3 })
  const { bus: writer } = await openNode((options) => createLogBus(server.log(), options))
  const store = createEventStore({ bus: writer, namespace: 'session' })
  const [first] = await Promise.all(Array.from({ length: 9 }, (_, n) => store.storeEvent('stream', { n })))
  const { bus } = await openFailing(server)
  const replay = createEventStore({ bus, namespace: 'session' }).replayEventsAfter(`${first}`, {
    async send() {},
  })
  await expect(replay).rejects.toMatchObject(DENIED)
})

test('a response is not served as complete', async () => {
  const [server, others] = [new MemoryServer({ pageSize: 3 }), new MemoryServer()]
  const { calls, handler } = scripted()
  const route = (openRun: () => ReturnType<typeof createLogBus>) =>
    resumable(handler, { open: (id) => (id === 'processes' ? createLogBus(others.log()) : openRun()) })
  const first = await route(() => createLogBus(server.log()))(keyed(command('start')))
  for (const [n, word] of ['one', 'two', 'three'].entries()) {
    calls[0]?.write(word)
    await until(() => server.stored?.lastId === n + 3)
  }
  calls[0]?.end()
  await first.text()
  const other = route(async () => (await openFailing(server)).bus)
  expect(await (await other(keyed(command('resume', MARK, first)))).text()).toBe('one\0')
})
