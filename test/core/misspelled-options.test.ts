import { expect, it, onTestFinished, vi } from 'vitest'
import { createRedisBus } from '../../src/backends/redis/index.ts'
import {
  AwaitService,
  bridgePort,
  handleEvents,
  matchEvents,
  startRouter,
} from '../../src/extensions/router/index.ts'
import { createProjection } from '../../src/extensions/state/index.ts'
import { BoundedAsyncQueue, BusRegistry, EventBus } from '../../src/index.ts'
import { formatSseFields, formatSseFrame } from '../../src/wire/sse/index.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { sum } from '../support/state/sum.ts'

const handle = () => {}

/** A name warns once per process. Separators make it a new one, for tools that repeat a test. */
const used = new Set<string>()
function unused(name: string): string {
  if (used.has(name)) return unused(`${name}_`)
  used.add(name)
  return name
}

it.each<[string, string, (typo: object, bus: EventBus) => unknown]>([
  ['ringsize', 'ringSize', (typo) => new EventBus(typo)],
  ['lable', 'label', (typo, bus) => bus.subscribe(typo)],
  ['idempotency_key', 'idempotencyKey', (typo, bus) => bus.publish({ type: 'a' }, typo)],
  ['idempotenceKey', 'idempotencyKey', (typo) => TestFile.forTest().open().publish({ type: 'a' }, typo)],
  ['drian', 'drain', (typo, bus) => bus.close(typo)],
  ['idle', 'idleMs', (typo) => new BusRegistry(typo)],
  ['maxByte', 'maxBytes', (typo) => new BoundedAsyncQueue({ maxSize: 1, ...typo })],
  ['ttl', 'ttlMs', (typo) => TestFile.forTest().open(typo)],
  ['ring_size', 'ringSize', (typo) => TestFile.forTest().open(typo)],
  ['cleint', 'client', (typo) => expect(createRedisBus(typo as never)).rejects.toThrow(TypeError)],
  ['storedAs', 'storeAs', (typo, bus) => createProjection(bus, { ...sum, ...typo })],
  ['epoc', 'epoch', (typo) => formatSseFrame({ id: 1, v: 1, type: 'a', data: 1 }, typo)],
  ['evnet', 'event', (typo) => formatSseFields({ data: '', ...typo })],
  ['paths', 'path', (typo) => matchEvents(typo)],
  ['types', 'type', (typo, bus) => handleEvents(bus, typo, handle)],
  ['onerror', 'onError', (typo, bus) => startRouter(bus, { handlers: [], ...typo })],
  [
    'concurency',
    'concurrency',
    (typo, bus) => startRouter(bus, { handlers: [{ pattern: 'a', handle, ...typo }] }),
  ],
  ['timeout', 'timeoutMs', (typo, bus) => new AwaitService(bus).prepare({ type: 'a', ...typo })],
  ['lable', 'label', (typo, bus) => bridgePort(bus, { postMessage: handle, on: handle }, typo)],
])('the option %s gets one warning that suggests %s', async (name, intended, call) => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const bus = new EventBus()
  const typo = { [unused(name)]: 1 }
  for (let n = 0; n < 2; n++) await call(typo, bus)
  bus.close()
  expect(warn.mock.calls).toEqual([[expect.stringContaining(`Did you mean "${intended}"`)]])
})
