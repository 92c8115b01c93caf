import { expect, it, onTestFinished } from 'vitest'
import { ref } from 'vue'
import { createSqliteBus } from '../../src/backends/sqlite/index.ts'
import { connectBus, connectChannels, connectSse, createResyncGate } from '../../src/client/index.ts'
import { AwaitService, bridgePort, startRouter } from '../../src/extensions/router/index.ts'
import { createProjection, createStore } from '../../src/extensions/state/index.ts'
import { BoundedAsyncQueue, BusRegistry, EventBus } from '../../src/index.ts'
import { ResumableSession, SessionRegistry } from '../../src/server/session/index.ts'
import { TestDatabase } from '../support/sqlite/database.ts'

const URL = 'http://localhost/events'
const options = { signal: AbortSignal.abort() }
const counter = { initial: 0, reduce: (count: number) => count + 1 }

it.each<[string, (bus: EventBus) => object]>([
  ['bus', (bus) => bus],
  ['SQLite bus', () => createSqliteBus({ database: new TestDatabase(':memory:').database, key: 'room' })],
  ['subscription', (bus) => bus.subscribe()],
  ['queue', () => new BoundedAsyncQueue({ maxSize: 1 })],
  ['registry', () => new BusRegistry()],
  ['stream', () => connectSse(URL, options)],
  ['stream of a channel', () => connectBus(connectChannels(URL, options).channel('a'))],
  ['gated stream', (bus) => createResyncGate().through(bus.subscribe())],
  ['store', () => createStore(URL, { ...counter, lazy: true })],
  ['projection', (bus) => createProjection(bus, counter)],
  ['router', (bus) => startRouter(bus, { handlers: [] })],
  ['service', (bus) => new AwaitService(bus)],
  ['waiter', (bus) => new AwaitService(bus).prepare({ type: 'done', timeoutMs: 1000 })],
  ['bridge', (bus) => bridgePort(bus, new MessageChannel().port1)],
  ['session', (bus) => new ResumableSession({ bus, id: 'a' })],
  ['session registry', () => new SessionRegistry()],
])("Vue's ref holds a %s without a Proxy", (_, create) => {
  const bus = new EventBus()
  const value: { close?(): unknown } = create(bus)
  onTestFinished(() => void [value.close?.(), bus.close()])
  expect(ref(value).value).toBe(value)
})

it('a subclass may assign a tag of its own', () => {
  expect(`${Object.assign(new EventBus(), { [Symbol.toStringTag]: 'Room' })}`).toBe('[object Room]')
})
