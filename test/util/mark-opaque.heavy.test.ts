import { createPinia, defineStore } from 'pinia'
import { expect, it, onTestFinished } from 'vitest'
import { ref } from 'vue'
import { createSqliteBus } from '../../src/backends/sqlite/index.ts'
import { connectBus, connectChannels, connectSse, createResyncGate } from '../../src/client/index.ts'
import { AwaitService, bridgePort, startRouter } from '../../src/extensions/router/index.ts'
import { createProjection, createStore } from '../../src/extensions/state/index.ts'
import { BoundedAsyncQueue, BusRegistry, EventBus } from '../../src/index.ts'
import { ResumableSession, SessionRegistry, wsTransport } from '../../src/server/session/index.ts'
import { TestDatabase } from '../support/sqlite/database.ts'

const URL = 'http://localhost/events'
const options = { signal: AbortSignal.abort() }
const counter = { initial: 0, reduce: (count: number) => count + 1 }

it.each<[string, (bus: EventBus) => object]>([
  ['bus', () => new EventBus()],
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
  [
    'WebSocket transport',
    () => wsTransport({ readyState: 1, bufferedAmount: 0, send() {}, close() {}, addEventListener() {} }),
  ],
])("Vue's ref holds a %s without a Proxy, and Pinia's patch replaces it", (_, create) => {
  const bus = new EventBus()
  const [first, second] = [create(bus), create(bus)]
  onTestFinished(() => {
    for (const value of [first, second, bus] as { close?(): unknown }[]) value.close?.()
  })
  expect(ref(first).value).toBe(first)
  const store = defineStore('page', { state: () => ({ held: first }) })(createPinia())
  store.$patch({ held: second })
  expect(store.held).toBe(second)
})

it('the JSON and the snapshot of a bus have its current fields, and a cycle is still found', () => {
  class Room extends EventBus {
    topic = 'old'
    peer?: Room
  }
  const room = new Room()
  room.peer = room
  expect(() => JSON.stringify(room)).toThrow(/circular/)
  delete room.peer
  room.topic = 'new'
  expect(JSON.stringify(room)).toBe('{"topic":"new"}')
  expect(new BusRegistry()).toMatchInlineSnapshot('BusRegistry {}')
})

it('a subclass keeps its own toJSON', () => {
  class Rooms extends BusRegistry {
    toJSON() {
      return 'rooms'
    }
  }
  expect(JSON.stringify(new Rooms())).toBe('"rooms"')
})

it('a subclass may assign a tag of its own', () => {
  expect(`${Object.assign(new EventBus(), { [Symbol.toStringTag]: 'Room' })}`).toBe('[object Room]')
})
