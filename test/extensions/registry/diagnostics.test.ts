import { describe, expect, expectTypeOf, it, onTestFinished, vi } from 'vitest'
import { createLogBus, type LogBus } from '../../../src/backends/log/index.ts'
import { type BusLike, BusRegistry, type BusRegistryOptions, EventBus } from '../../../src/index.ts'
import { collect } from '../../support/garbage.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { until } from '../../support/until.ts'

const INVALID = { type: '' }
const REJECTED = { type: 'event_rejected', reason: 'invalid_type' }

function registry<Made extends BusLike | PromiseLike<BusLike> = EventBus>(options: BusRegistryOptions<Made>) {
  const rooms = new BusRegistry(options)
  onTestFinished(() => rooms.close())
  return rooms
}

describe('onDiagnostic', () => {
  it.each(['bus', 'registry'])(
    'is called beside the handler of the bus, even if that of the %s throws',
    (thrower) => {
      const calls: unknown[][] = []
      const handlerOf =
        (owner: string) =>
        (...args: unknown[]) => {
          calls.push([owner, ...args])
          if (owner === thrower) throw new Error('the logger is down')
        }
      const rooms = registry({
        create: () => new EventBus({ onDiagnostic: handlerOf('bus') }),
        onDiagnostic: handlerOf('registry'),
      })
      rooms.get('a').publish(INVALID)
      rooms.get('a').publish(INVALID)
      const both = [
        ['bus', REJECTED],
        ['registry', REJECTED, 'a'],
      ]
      expect(calls).toEqual([...both, ...both])
      expect(rooms.get('a').publish({ type: 'tick' })?.id).toBe(1)
    },
  )

  it('receives the outage of a bus that was created asynchronously', async () => {
    const server = new MemoryServer()
    const seen: string[] = []
    const rooms = registry({
      create: () => createLogBus(server.log()),
      onDiagnostic: ({ type }, name) => seen.push(`${name} ${type}`),
    })
    const bus = await rooms.get('a')
    server.kill()
    expect(rooms.stats().backendAvailable).toBe(false)
    server.up()
    await bus.catchUp()
    expect(seen).toEqual(['a backend_unavailable', 'a backend_available'])
    expect(rooms.stats().backendAvailable).toBe(true)
  })

  it('receives each diagnostic of a released bus once, also after it returns', async () => {
    const onDiagnostic = vi.fn()
    const rooms = registry({ idleMs: 1, onDiagnostic })
    const bus = rooms.get('a')
    await until(() => rooms.size === 0)
    bus.publish(INVALID)
    expect(rooms.get('a')).toBe(bus)
    bus.publish(INVALID)
    expect(onDiagnostic.mock.calls).toEqual([
      [REJECTED, 'a'],
      [REJECTED, 'a'],
    ])
  })

  it('does not keep a released bus in memory', async () => {
    const rooms = registry({ idleMs: 1, onDiagnostic: () => {} })
    const bus = new WeakRef(rooms.get('a'))
    await until(() => rooms.size === 0)
    await collect()
    expect(bus.deref()).toBeUndefined()
  })
})

describe('entries', () => {
  it('lists the open buses in an array that later changes leave alone', () => {
    const rooms = registry({})
    const [a, b] = [rooms.get('a'), rooms.get('b')]
    const before = rooms.entries()
    a.close()
    expect(before.map(([name]) => name)).toEqual(['a', 'b'])
    expect(rooms.entries().map(([name, bus]) => [name, bus === b])).toEqual([['b', true]])
  })

  it('lists an asynchronous bus once it is open, and not its promise', async () => {
    const rooms = registry({ create: () => createLogBus(new MemoryServer().log()) })
    const opening = rooms.get('a')
    expect(rooms.entries()).toEqual([])
    const bus = await opening
    expect(rooms.entries()[0]?.[1]).toBe(bus)
    expectTypeOf(rooms.entries()).toEqualTypeOf<[string, LogBus][]>()
  })

  it('does not count as activity, and omits a released bus until it is used', async () => {
    const rooms = registry({ idleMs: 20 })
    const bus = rooms.get('a')
    await until(() => rooms.entries().length === 0)
    bus.publish({ type: 'tick' })
    expect(rooms.entries()[0]?.[1]).toBe(bus)
  })
})
