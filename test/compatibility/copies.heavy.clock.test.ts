/**
 * Two copies of one release in a process, as when an app uses both `import` and `require`. They share no class and no module state,
 * so each test checks an effect that would be missing if one copy did not recognize the other's objects.
 */

import { copyFileSync } from 'node:fs'
import { beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { SqliteBus } from '../../src/backends/sqlite/index.ts'
import type { BusEvent, BusLike, BusRegistryOptions } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { passWithTurns } from '../support/clock.ts'
import { fakeClock } from '../support/http/surfaces.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { until } from '../support/until.ts'
import { closedAfterTest, replayOf } from './stored-data.ts'

async function loadCopy() {
  vi.resetModules()
  return {
    client: await import('../../src/client/index.ts'),
    core: await import('../../src/index.ts'),
    log: await import('../../src/backends/log/index.ts'),
    sqlite: await import('../../src/backends/sqlite/index.ts'),
    state: await import('../../src/extensions/state/index.ts'),
    web: await import('../../src/server/web/index.ts'),
  }
}

/** The copy that creates the buses, and the one that uses them. */
let owner: Awaited<ReturnType<typeof loadCopy>>
let user: typeof owner

beforeAll(async () => {
  owner = await loadCopy()
  user = await loadCopy()
  expect(user.core.EventBus).not.toBe(owner.core.EventBus)
})

const counting = { initial: 0, reduce: (count: number) => count + 1 }
const stored = { ...counting, storeAs: 'count' }

const publish = (bus: BusLike, count: number, data: unknown = null) =>
  Promise.all(Array.from({ length: count }, () => bus.publish({ type: 'tick', data })))

const idsIn = (text: string) => Array.from(text.matchAll(/^data: \{"id":(\d+)/gm), ([, id]) => Number(id))

beforeEach(() => void fakeClock())

describe('a bus of another copy', () => {
  const inMemory = (options: object = {}) => closedAfterTest(new owner.core.EventBus(options))
  const inFile = (file: TestFile, options: object = {}) =>
    closedAfterTest(owner.sqlite.createSqliteBus({ ...file.source, key: 'bus', ...options }))
  const onLog = async (server: MemoryServer, options: object = {}) =>
    closedAfterTest(await owner.log.createLogBus(server.log(), options))

  /** Returns a function that opens the same stream on each call, unless that is in memory. */
  function storage(backend: string): (options?: object) => Promise<BusLike> {
    if (backend === 'memory') return async (options) => inMemory(options)
    const place = backend === 'SQLite' ? TestFile.forTest() : new MemoryServer()
    return async (options) => (place instanceof TestFile ? inFile(place, options) : onLog(place, options))
  }

  function registryOf<Made extends BusLike | Promise<BusLike>>(options: BusRegistryOptions<Made>) {
    const registry = new user.core.BusRegistry(options)
    onTestFinished(() => registry.close())
    return registry
  }

  async function project(bus: BusLike, options: object = { load: () => null }) {
    const projection = user.state.createProjection(bus, { ...counting, ...options })
    await projection.ready
    return projection
  }

  function serve(bus: BusLike, { after, ...options }: { after?: number; [option: string]: unknown } = {}) {
    const headers = after === undefined ? {} : { 'last-event-id': `${bus.epoch}:${after}` }
    return user.web.sseResponse(bus, new Request('http://localhost/', { headers }), options)
  }

  function follow(response: Response) {
    const client = { text: '', hasEnded: false }
    const sink = new WritableStream<Uint8Array>({
      write(chunk) {
        client.text += Buffer.from(chunk)
      },
    })
    const end = () => Object.assign(client, { hasEnded: true })
    response.body?.pipeTo(sink).then(end, end)
    return client
  }

  describe.each(['memory', 'SQLite', 'a shared log'])('in %s', (backend) => {
    test('a registry keeps it while it has a subscriber, and forgets it when it closes', async () => {
      const registry = registryOf({ create: () => storage(backend)(), idleMs: 1000 })
      const [used, idle] = [await registry.get('used'), await registry.get('idle')]
      used.subscribe()
      await passWithTurns(3000)
      expect([used.closed, idle.closed, registry.size]).toEqual([false, true, 1])
      await used.close()
      expect(registry.size).toBe(0)
    })

    test('a projection applies its retained and live events', async () => {
      const bus = await storage(backend)()
      await publish(bus, 2)
      const count = await project(bus)
      await publish(bus, 3)
      expect([count.value, count.lastEventId]).toEqual([5, 5])
    })

    test('a server sends its retained and live events, and ends when it closes', async () => {
      const bus = await storage(backend)()
      await publish(bus, 3)
      const client = follow(serve(bus, { after: 1 }))
      await until(() => client.text.includes('replay_complete'))
      await publish(bus, 1)
      await until(() => idsIn(client.text).includes(4))
      await bus.close()
      await until(() => client.hasEnded)
      expect(idsIn(client.text)).toEqual([2, 3, 4])
    })

    test('readHistory pages through it', async () => {
      const bus = await storage(backend)()
      const events = await publish(bus, 5)
      expect(await user.core.readHistory(bus, { before: 5, limit: 2 })).toMatchObject({
        events: events.slice(2, 4),
        hasMore: true,
        truncated: false,
      })
    })
  })

  test('maxTotalBytes drops the oldest events across buses of both copies', async () => {
    const registry = registryOf({
      create: (name): BusLike => (name === 'own' ? new user.core.EventBus() : inMemory()),
      maxTotalBytes: 100_000,
    })
    const [foreign, own] = [registry.get('foreign'), registry.get('own')]
    // An event is charged a little more than twice its size, so four fit.
    for (const bus of [foreign, own]) await publish(bus, 3, 'x'.repeat(10_000))
    expect([foreign.earliestAvailableId, own.earliestAvailableId]).toEqual([3, 1])
    await publish(foreign, 2, 'x'.repeat(10_000))
    expect([foreign.earliestAvailableId, own.earliestAvailableId]).toEqual([4, 2])
    for (const bus of [foreign, own]) bus.close()
    expect(registry.stats().totalBytes).toBe(0)
  })

  describe.each(['SQLite', 'a shared log'])('stored in %s', (backend) => {
    test('storeAs restores a state without applying its events again', async () => {
      const open = storage(backend)
      const bus = await open()
      const count = await project(bus, stored)
      await publish(bus, 3)
      count.close()
      await publish(bus, 1)
      await bus.close()
      const reduce = vi.fn(counting.reduce)
      expect((await project(await open(), { ...stored, reduce })).value).toBe(4)
      expect(reduce).toHaveBeenCalledOnce()
    })

    test('a stored state survives a trim', async () => {
      const open = storage(backend)
      const bus = await open()
      await project(bus, stored)
      await publish(bus, 3)
      await bus.trim?.()
      await bus.close()
      expect((await project(await open(), stored)).value).toBe(3)
    })

    test('readHistory reads the events that maxTotalBytes has dropped from memory', async () => {
      const registry = registryOf({ create: () => storage(backend)(), maxTotalBytes: 100_000 })
      const bus = await registry.get('room')
      const events = await publish(bus, 10, 'x'.repeat(10_000))
      expect(registry.stats().totalBytes).toSatisfy((bytes: number) => bytes > 0 && bytes <= 100_000)
      expect((await user.core.readHistory(bus)).events).toEqual(events)
    })

    test('a publish reaches the next bus after a registry has closed the idle one', async () => {
      const open = storage(backend)
      const registry = registryOf({ create: () => open(), idleMs: 1000 })
      const idle = await registry.get('room')
      await passWithTurns(3000)
      expect(idle.closed).toBe(true)
      await publish(idle, 1)
      await passWithTurns(0)
      expect((await registry.get('room')).lastEventId).toBe(1)
    })
  })

  test('a projection on SQLite has an event once its publish resolves', async () => {
    const bus = inFile(TestFile.forTest())
    const count = await project(bus)
    await publish(bus, 3)
    expect(count.value).toBe(3)
  })

  test('storeAs on SQLite stores a loaded state without an event', async () => {
    const file = TestFile.forTest()
    await project(inFile(file), { ...stored, load: () => ({ data: 100, lastEventId: 0 }) })
    await passWithTurns(2000)
    expect((await project(inFile(file.killed()), stored)).value).toBe(100)
  })

  test('closing a shared log waits for the save of a projection', async () => {
    const bus = await onLog(new MemoryServer())
    const saved: unknown[] = []
    const save = async ({ data }: { data: number }) => {
      await passWithTurns(0)
      saved.push(data)
    }
    await project(bus, { load: () => undefined, save })
    await publish(bus, 2)
    await bus.close()
    expect(saved).toEqual([2])
  })

  test('a server serializes an event once for all clients', async () => {
    const bus = inMemory()
    const toJSON = vi.fn(() => 'text')
    await publish(bus, 1, { toJSON })
    bus.end()
    for (let client = 0; client < 3; client++) {
      expect(await serve(bus, { after: 0 }).text()).toContain('"data":"text"')
    }
    expect(toJSON).toHaveBeenCalledOnce()
  })

  test('a server reuses a large snapshot, and sends the few events after it', async () => {
    const bus = inMemory()
    const reduce = (text: string, { id }: BusEvent) => text + id
    const snapshot = await project(bus, { initial: 'x'.repeat(10_000), reduce })
    const first = follow(serve(bus, { snapshot }))
    await until(() => first.text.includes('replay_complete'))
    await publish(bus, 1)
    const second = follow(serve(bus, { snapshot }))
    await until(() => second.text.includes('replay_complete'))
    expect(idsIn(second.text)).toEqual([1])
  })

  test('a server reports to its onDiagnostic', async () => {
    const onDiagnostic = vi.fn()
    follow(serve(inMemory({ onDiagnostic }), { after: Number.NaN }))
    await passWithTurns(0)
    expect(onDiagnostic).toHaveBeenCalledWith(expect.objectContaining({ type: 'invalid_last_event_id' }))
  })

  test('a server applies maxSubscribers after it has ended', async () => {
    const bus = inMemory({ maxSubscribers: 1 })
    await publish(bus, 100, 'x'.repeat(10_000))
    bus.end()
    const request = () => serve(bus, { after: 0, onLimit: 'status' }).status
    expect([request(), request()]).toEqual([200, 503])
  })

  test('a server evicts a stalled replay that is two rings behind', async () => {
    const bus = inMemory({ ringSize: 50 })
    const onClose = vi.fn()
    for (const after of [0, 50, 100]) {
      await publish(bus, 50, 'x'.repeat(10_000))
      serve(bus, { after, onClose })
      await passWithTurns(0)
    }
    expect(onClose.mock.calls).toMatchObject([[{ reason: 'evicted' }]])
  })

  test('a store reads a channel, whose server sends a projection of the other copy', async () => {
    const bus = inMemory()
    const snapshot = owner.state.createProjection(bus, counting)
    await publish(bus, 2)
    using channels = owner.client.connectChannels('http://localhost/', {
      fetch: async (url, init) =>
        user.web.channelsResponse(() => ({ bus, snapshot }), new Request(url, init)),
    })
    const onRetry = vi.fn()
    const store = user.state.createStore(channels.channel('room'), { ...counting, onRetry })
    onTestFinished(store.close)
    for (let step = 0; step < 3; step++) await passWithTurns(3000)
    expect([store.status, store.getSnapshot()]).toEqual(['live', 2])
    expect(onRetry).not.toHaveBeenCalled()
  })

  test('a registry receives its diagnostics, with its name', () => {
    const onDiagnostic = vi.fn()
    const bus = registryOf({ create: () => inMemory({ maxSubscribers: 1 }), onDiagnostic }).get('room')
    bus.subscribe()
    expect(() => bus.subscribe()).toThrow()
    expect(onDiagnostic).toHaveBeenCalledExactlyOnceWith(expect.anything(), 'room')
  })

  test('a server disconnects old and new clients during a prolonged outage', async () => {
    const server = new MemoryServer()
    const bus = await onLog(server)
    const early = follow(serve(bus))
    await passWithTurns(0)
    server.kill()
    await passWithTurns(12_000)
    const late = follow(serve(bus))
    await passWithTurns(0)
    expect([early.hasEnded, late.hasEnded]).toEqual([true, true])
  })

  test('a projection is ready only after an idle bus has caught up', async () => {
    const server = new MemoryServer({ hint: () => 'nothing' })
    const idle = closedAfterTest(
      await owner.log.createLogBus({ ...server.log(), isPaused: true }, { checkIntervalMs: 60_000 }),
    )
    await passWithTurns(1000)
    await publish(await onLog(server), 2)
    expect((await project(idle)).value).toBe(2)
  })

  test('a trim of a shared log stores the state first', async () => {
    const server = new MemoryServer()
    const bus = await onLog(server)
    await project(bus, stored)
    await publish(bus, 3)
    await bus.trim?.()
    expect(await server.log().loadState?.('count')).toMatchObject({ json: '3', lastEventId: 3 })
  })

  test('storeAs warns that maxAgeMs may cost the state', async () => {
    const onDiagnostic = vi.fn()
    await project(await onLog(new MemoryServer(), { maxAgeMs: 60_000, onDiagnostic }), stored)
    expect(onDiagnostic.mock.calls).toMatchObject([[{ error: { code: 'state_may_expire' } }]])
  })

  test('a loaded state continues in the new epoch of a restored SQLite backup', async () => {
    const file = TestFile.forTest()
    const bus = inFile(file)
    await publish(bus, 2)
    bus.close()
    const backup = file.killed()
    const later = inFile(file)
    await publish(later, 1)
    later.close()
    // This record of the last event shows that the backup lacks it.
    copyFileSync(`${file.path}-last`, `${backup.path}-last`)
    const restored = inFile(backup)
    await publish(restored, 1)
    expect(restored.epoch).not.toBe(bus.epoch)
    const valueFrom = async (epoch: string) =>
      (await project(restored, { load: () => ({ data: 100, lastEventId: 2, epoch }) })).value
    expect([await valueFrom(bus.epoch), await valueFrom('unrelated')]).toEqual([101, 3])
  })

  test.each([{ ringSize: 10 }, { maxRingBytes: 40_000 }])(
    'storeAs saves without its timer once a burst fills half of a log with %o',
    async (limit) => {
      const onSaved = vi.fn()
      const bus = await onLog(new MemoryServer({ onSaved }), limit)
      await project(bus, stored)
      await publish(bus, 600)
      await passWithTurns(0)
      expect(onSaved).toHaveBeenCalled()
    },
  )

  test('storeAs stores the publishes that are pending when it closes', async () => {
    const server = new MemoryServer()
    const bus = await onLog(server)
    await project(bus, stored)
    await Promise.all([publish(bus, 3), bus.close()])
    expect(await server.log().loadState?.('count')).toMatchObject({ json: '3', lastEventId: 3 })
  })

  test('storeAs continues a state that is ahead of it', async () => {
    const server = new MemoryServer({ hint: () => 'nothing' })
    const [behind, writer] = [await onLog(server), await onLog(server)]
    behind.subscribe()
    await project(writer, stored)
    await publish(writer, 3)
    await writer.close()
    expect(behind.lastEventId).toBe(0)
    expect((await project(behind, stored)).value).toBe(3)
  })
})

describe('a SQLite file that both copies open', () => {
  const open = (copy: typeof owner, file: TestFile, options: object = {}) =>
    closedAfterTest(copy.sqlite.createSqliteBus({ ...file.source, key: 'bus', ...options })) as SqliteBus
  const pay = (bus: SqliteBus, idempotencyKey: string) =>
    bus.publish({ type: 'paid', data: 1 }, { idempotencyKey })

  test('serves a long log to both', async () => {
    const file = TestFile.forTest()
    const writer = file.open()
    for (let n = 0; n < 30; n++) writer.publish({ type: 'line', data: 'x'.repeat(70_000) })
    await file.close()
    const buses = [open(owner, file), open(user, file)]
    for (const bus of buses) await bus.publish({ type: 'line' })
    for (const bus of buses)
      expect((await replayOf(bus, bus.epoch)).map(({ id }) => id)).toEqual(range(1, 32))
  })

  test('shares idempotency keys and trims', async () => {
    const file = TestFile.forTest()
    const [a, b] = [open(owner, file, { maxAgeMs: 60_000 }), open(user, file, { maxAgeMs: 60_000 })]
    expect(
      [await pay(a, 'a'), await pay(b, 'a'), await pay(b, 'b'), await pay(a, 'b')].map((event) => event?.id),
    ).toEqual([1, 1, 2, 2])
    await b.trim(1)
    await a.catchUp()
    expect(a.earliestAvailableId).toBe(2)
  })
})
