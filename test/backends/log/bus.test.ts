import { describe, expect, it, vi } from 'vitest'
import {
  createLogBus,
  type LogBusOptions,
  type LogFollower,
  type SharedLog,
} from '../../../src/backends/log/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { Follower, last, openNode, publish } from '../../support/log/shared-bus.ts'

const open = (log: SharedLog, options?: LogBusOptions) => openNode((all) => createLogBus(log, all), options)

describe('a driver', () => {
  const minimal = (server: MemoryServer): SharedLog => {
    const { sync, append, read, end } = server.log()
    return { sync, append, read, end }
  }

  it('needs only four methods', async () => {
    const server = new MemoryServer()
    const [a, b] = [await open(minimal(server)), await open(minimal(server), { checkIntervalMs: 100 })]
    const follower = new Follower(b.bus)
    const events = await publish(a.bus, 3)
    expect((await follower.upTo(last(events))).events).toEqual(events)
  })

  it('needs two more for storeAs', async () => {
    const { bus } = await open(minimal(new MemoryServer()))
    const projection = createProjection(bus, { initial: 0, reduce: (n) => n + 1, storeAs: 'count' })
    await expect(projection.ready).rejects.toMatchObject({ code: 'invalid_log' })
  })

  it.each(['sync', 'append', 'read', 'end'])('without %s is refused by name', async (method) => {
    await expect(createLogBus({ ...new MemoryServer().log(), [method]: undefined })).rejects.toThrow(
      `log.${method}`,
    )
  })

  it.each([
    { lastId: '0' },
    { firstId: undefined },
    { inheritedId: -1 },
    { epoch: 'a\ndata: b' },
    { epoch: undefined },
  ])('whose sync returns %o is refused and closed', async (wrong) => {
    const log = new MemoryServer().log()
    const close = vi.fn()
    const sync: SharedLog['sync'] = async (...args) => ({
      ...(await log.sync(...args)),
      ...(wrong as object),
    })
    await expect(createLogBus({ ...log, sync, close }, { timeoutMs: 0 })).rejects.toMatchObject({
      code: 'invalid_log',
      message: expect.stringContaining(Object.keys(wrong).join()),
    })
    expect(close).toHaveBeenCalledOnce()
  })

  it('whose append returns no ID fails the publish', async () => {
    const { bus } = await open(
      { ...new MemoryServer().log(), append: async () => '1' as never },
      { timeoutMs: 0 },
    )
    await expect(bus.publish({ type: 'tick' })).rejects.toMatchObject({ code: 'invalid_log' })
  })

  it('whose read ignores the range fails the replay', async () => {
    const server = new MemoryServer()
    await publish((await open(server.log())).bus, 3)
    const log = server.log()
    const { bus } = await open({ ...log, read: (_, toId) => log.read(0, toId) })
    await expect(bus.subscribe({ lastEventId: 1 }).next()).rejects.toMatchObject({ code: 'invalid_log' })
  })

  it('that refuses for a while lets a caller that retries at once get through', async () => {
    const log = new MemoryServer().log()
    const watch = vi.fn(log.watch)
    const { bus } = await open({ ...log, watch, classify: () => 'fatal' })
    const [follower] = watch.mock.lastCall as [LogFollower]
    follower.onUnavailable(new Error('refused'))
    await expect(bus.publish({ type: 'tick' })).rejects.toThrow('refused')
    setImmediate(() => follower.onAvailable())
    let attempts = 1
    while (attempts < 100 && !(await bus.publish({ type: 'tick' }).catch(() => {}))) attempts++
    expect(bus.lastEventId).toBe(1)
  })

  it('that never replies fails catchUp after timeoutMs', async () => {
    const log = new MemoryServer().log()
    const sync = vi.fn(log.sync)
    const { bus } = await open({ ...log, sync }, { timeoutMs: 300 })
    sync.mockReturnValue(new Promise(() => {}))
    await expect(bus.catchUp()).rejects.toMatchObject({ code: 'backend_unavailable' })
  })
})

describe('maxEventBytes', () => {
  it('counts bytes, and refuses one event without an outage or a gap', async () => {
    const { bus, reports } = await open(new MemoryServer().log(), { maxEventBytes: 200 })
    await expect(bus.publish({ type: 'text', data: 'é'.repeat(100) })).rejects.toMatchObject({
      code: 'event_too_large',
    })
    expect(await bus.publish({ type: 'text', data: 'e'.repeat(100) })).toMatchObject({ id: 1 })
    expect(reports).toEqual([{ type: 'event_rejected', reason: 'too_large', eventType: 'text' }])
  })
})

describe('an ended log', () => {
  it('gives 204 to a client whose filter rejects the rest, also on a bus that was opened afterwards', async () => {
    const server = new MemoryServer()
    const first = await open(server.log())
    await publish(first.bus, 3)
    await first.bus.end()
    for (const { bus } of [first, await open(server.log())]) {
      const statusAt = async (id: number) => {
        const request = new Request('http://localhost/', {
          headers: { 'last-event-id': `${bus.epoch}:${id}` },
        })
        const response = sseResponse(bus, request, { cursorBlocks: false, filter: (event) => event.id <= 2 })
        await response.text()
        return response.status
      }
      expect([await statusAt(1), await statusAt(2)]).toEqual([200, 204])
    }
  })
})

it('a read-only bus counts each write that it refuses, and reports only the first', async () => {
  const server = new MemoryServer()
  await openNode((options) => createLogBus(server.log(), options))
  const { bus, reports } = await openNode((options) => createLogBus(server.log(), options), {
    readOnly: true,
  })
  for (let n = 0; n < 3; n++) await expect(bus.publish({ type: 'a' })).rejects.toThrow('read')
  expect(bus.stats().rejected).toBe(3)
  expect(reports).toMatchObject([{ type: 'event_rejected', reason: 'not_stored' }])
})
