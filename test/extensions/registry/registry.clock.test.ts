import { afterEach, beforeEach, describe, expect, expectTypeOf, it, vi } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { BusRegistry, EventBus } from '../../../src/index.ts'
import { publish } from '../../support/bus/bus.ts'
import { complete, DONE } from '../../support/bus/frames.ts'
import { framesOf, settled } from '../../support/bus/reading.ts'

beforeEach(() => {
  vi.useFakeTimers()
})
afterEach(() => {
  vi.useRealTimers()
})

/** As a bus on another backend: closed when idle, and made by a promise. */
class BackedBus extends EventBus {}

const idleMs = 1000

it('events keep a bus that only a projection follows', () => {
  const rooms = new BusRegistry({ idleMs, create: () => new BackedBus() })
  const bus = rooms.get('a')
  createProjection(bus, { initial: 0, reduce: (count: number) => count + 1 })
  for (let count = 0; count < 4; count++) {
    vi.advanceTimersByTime(idleMs / 2)
    bus.publish({ type: 'tick' })
  }
  expect(bus.closed).toBe(false)
})

describe('get', () => {
  it('does not keep a bus that was closed when it was made', () => {
    const closed = new EventBus()
    closed.close()
    const rooms = new BusRegistry({ create: () => closed })
    rooms.get('a')
    expect(rooms.size).toBe(0)
  })

  it('makes a bus for a name and returns that one from then on', () => {
    const rooms = new BusRegistry()
    const bus = rooms.get('a')
    expect(bus).toBeInstanceOf(EventBus)
    expect(rooms.get('a')).toBe(bus)
    expect(rooms.get('b')).not.toBe(bus)
    expect(rooms.size).toBe(2)
  })

  it('asks create, with the name', () => {
    const create = vi.fn((name: string) => new EventBus<{ said: string }>({ epoch: name }))
    const rooms = new BusRegistry({ create })
    expect([rooms.get('a').epoch, rooms.get('b').epoch, rooms.get('a').epoch]).toEqual(['a', 'b', 'a'])
    expect(create.mock.calls).toEqual([['a'], ['b']])
    expectTypeOf(rooms.get('a')).toEqualTypeOf<EventBus<{ said: string }>>()
  })

  it('returns the promise of an asynchronous create, the same to calls that overlap', async () => {
    const create = vi.fn(async () => new BackedBus())
    const rooms = new BusRegistry({ create })
    expectTypeOf(rooms.get('a')).toEqualTypeOf<Promise<BackedBus>>()
    const [one, other] = await Promise.all([rooms.get('a'), rooms.get('a')])
    expect(one).toBe(other)
    expect(create).toHaveBeenCalledTimes(1)
  })

  it('forgets what could not be made', async () => {
    const create = vi.fn(async () => new BackedBus()).mockRejectedValueOnce(new Error('away'))
    const rooms = new BusRegistry({ create })
    await expect(rooms.get('a')).rejects.toThrow('away')
    expect(rooms.size).toBe(0)
    expect(await rooms.get('a')).toBeInstanceOf(BackedBus)
    const failing = new BusRegistry({
      create: (): EventBus => {
        throw new Error('no')
      },
    })
    expect(() => failing.get('a')).toThrow('no')
    expect(failing.size).toBe(0)
  })

  it('refuses a name that is no string, and a create that returns no bus', () => {
    expect(() => new BusRegistry().get(5 as never)).toThrow(TypeError)
    const rooms = new BusRegistry({ create: () => ({}) as EventBus })
    expect(() => rooms.get('a')).toThrow(TypeError)
    expect(rooms.size).toBe(0)
  })
})

describe('peek', () => {
  it('finds a bus and makes none', () => {
    const rooms = new BusRegistry()
    expect([rooms.peek('a'), rooms.size]).toEqual([undefined, 0])
    expect(rooms.get('a')).toBe(rooms.peek('a'))
  })
})

describe('a bus', () => {
  it('goes when it had neither subscriber nor event for idleMs', () => {
    const rooms = new BusRegistry({ idleMs })
    rooms.get('a')
    vi.advanceTimersByTime(idleMs - 1)
    expect(rooms.size).toBe(1)
    rooms.get('a')
    vi.advanceTimersByTime(1)
    expect([rooms.size, rooms.peek('a')]).toEqual([0, undefined])
  })

  it.each<[string, (bus: EventBus) => void]>([
    ['an event', (bus) => publish(bus, 1)],
    ['a subscriber that came and left', (bus) => void bus.subscribe().return()],
  ])('stays for idleMs after %s', (_use, use) => {
    const rooms = new BusRegistry({ idleMs })
    const bus = rooms.get('a')
    vi.advanceTimersByTime(600)
    use(bus)
    vi.advanceTimersByTime(idleMs - 1)
    expect(rooms.peek('a')).toBe(bus)
    vi.advanceTimersByTime(1)
    expect(rooms.size).toBe(0)
  })

  it('stays while it has a subscriber', () => {
    const rooms = new BusRegistry({ idleMs })
    const subscription = rooms.get('a').subscribe()
    rooms.get('b')
    vi.advanceTimersByTime(100 * idleMs)
    expect([rooms.peek('a')?.subscriberCount, rooms.size]).toEqual([1, 1])
    void subscription.return()
    vi.advanceTimersByTime(idleMs)
    expect(rooms.size).toBe(0)
  })

  it('stays for ever with idleMs 0 or Infinity, without a timer', () => {
    for (const never of [0, Infinity]) {
      const rooms = new BusRegistry({ idleMs: never })
      rooms.get('a')
      expect(vi.getTimerCount()).toBe(0)
      vi.advanceTimersByTime(2 ** 33)
      expect(rooms.size).toBe(1)
    }
  })

  it('leaves when somebody closes it, and the next get makes another', () => {
    const rooms = new BusRegistry()
    const bus = rooms.get('a')
    bus.close()
    expect(rooms.size).toBe(0)
    expect(rooms.get('a').closed).toBe(false)
  })

  it('leaves also when only somebody else held it', () => {
    const rooms = new BusRegistry({ idleMs })
    const held = rooms.get('a')
    vi.advanceTimersByTime(idleMs)
    held.close()
    expect(rooms.get('a').closed).toBe(false)
  })

  it('that ended stays readable as long as others do', async () => {
    const rooms = new BusRegistry({ idleMs })
    publish(rooms.get('job'), 2)
    rooms.get('job').end()
    expect(await framesOf(rooms.get('job').subscribe({ lastEventId: 0 }))).toEqual([
      1,
      2,
      complete(2, 2),
      DONE,
    ])
  })
})

describe('no event is lost', () => {
  it('to a subscriber who got the bus before it went', async () => {
    const rooms = new BusRegistry({ idleMs })
    const bus = rooms.get('a')
    vi.advanceTimersByTime(idleMs)
    expect(rooms.size).toBe(0)
    const subscription = bus.subscribe()
    expect(rooms.peek('a')).toBe(bus)
    publish(rooms.get('a'), 1)
    expect(await framesOf(subscription)).toEqual([1])
  })

  it('of a publisher who was quiet for long', async () => {
    const rooms = new BusRegistry({ idleMs })
    const job = rooms.get('a')
    vi.advanceTimersByTime(100 * idleMs)
    const subscription = rooms.get('a').subscribe()
    publish(job, 1)
    expect(await framesOf(subscription)).toEqual([1])
  })

  it('that was published while nobody was there: it is kept for idleMs again', async () => {
    const rooms = new BusRegistry({ idleMs })
    const job = rooms.get('a')
    vi.advanceTimersByTime(2 * idleMs)
    publish(job, 1)
    expect(rooms.size).toBe(1)
    vi.advanceTimersByTime(idleMs - 1)
    expect(await framesOf(rooms.get('a').subscribe({ lastEventId: 0 }))).toEqual([1, complete(1, 1)])
  })

  it('to a bus of another class that is closed right after get', async () => {
    const rooms = new BusRegistry({ idleMs, create: async () => new BackedBus() })
    const first = await rooms.get('a')
    vi.advanceTimersByTime(idleMs - 1)
    expect(await rooms.get('a')).toBe(first)
    vi.advanceTimersByTime(idleMs - 1)
    expect([first.closed, rooms.size]).toEqual([false, 1])
    vi.advanceTimersByTime(1)
    expect([first.closed, rooms.size]).toEqual([true, 0])
    expect((await rooms.get('a')).closed).toBe(false)
  })
})

describe('maxBuses', () => {
  it('is an error with a code, which has changed nothing', () => {
    const rooms = new BusRegistry({ maxBuses: 2 })
    const [a, b] = [rooms.get('a'), rooms.get('b')]
    expect(() => rooms.get('c')).toThrow(expect.objectContaining({ code: 'bus_limit_exceeded' }))
    expect(rooms.get('a')).toBe(a)
    expect(rooms.get('b')).toBe(b)
    expect(rooms.size).toBe(2)
    a.close()
    expect(rooms.get('c').closed).toBe(false)
  })

  it('counts no bus that is idle, though the timer be late', () => {
    const rooms = new BusRegistry({ maxBuses: 1, idleMs })
    rooms.get('a')
    // The loop was busy: time has passed, and no timer has fired.
    vi.setSystemTime(Date.now() + idleMs)
    const later = performance.now() + idleMs
    vi.spyOn(performance, 'now').mockReturnValue(later)
    expect(rooms.get('b').closed).toBe(false)
    expect([rooms.peek('a'), rooms.size]).toEqual([undefined, 1])
    vi.restoreAllMocks()
  })

  it('refuses without looking at every bus, until one can be idle', () => {
    const rooms = new BusRegistry({ maxBuses: 2, idleMs })
    const [a] = [rooms.get('a'), rooms.get('b')]
    vi.advanceTimersByTime(idleMs / 2)
    a.publish({ type: 'said' })
    vi.advanceTimersByTime(idleMs / 2)
    rooms.get('c')
    const scan = vi.spyOn(Map.prototype, 'values')
    for (const name of ['d', 'e']) expect(() => rooms.get(name)).toThrow('maxBuses')
    const scans = scan.mock.contexts.filter((map) => (map as Map<string, unknown>).has('c')).length
    const later = performance.now() + idleMs / 2
    vi.spyOn(performance, 'now').mockReturnValue(later)
    expect([scans, rooms.get('d').closed, rooms.peek('a')]).toEqual([0, false, undefined])
    vi.restoreAllMocks()
  })
})

describe('delete', () => {
  it('closes the bus after what was published, and tells whether there was one', async () => {
    const rooms = new BusRegistry()
    const bus = rooms.get('a')
    const subscription = bus.subscribe()
    publish(bus, 1)
    expect([rooms.delete('a'), rooms.delete('a'), rooms.delete('b')]).toEqual([true, false, false])
    expect(await framesOf(subscription)).toEqual([1, DONE])
    const next = rooms.get('a')
    expect(next).not.toBe(bus)
    // The old one has nothing to say about the name any more.
    bus.close()
    expect(rooms.peek('a')).toBe(next)
  })

  it('closes also one that is still being made, or that only others hold', async () => {
    const rooms = new BusRegistry({ create: async () => new BackedBus() })
    const making = rooms.get('a')
    expect(rooms.delete('a')).toBe(true)
    expect((await making).closed).toBe(true)
    const released = new BusRegistry({ idleMs })
    const held = released.get('a')
    vi.advanceTimersByTime(idleMs)
    expect([released.delete('a'), held.closed]).toEqual([false, true])
    expect(released.get('a').closed).toBe(false)
  })
})

describe('close', () => {
  it('closes every bus, and leaves no timer', async () => {
    const rooms = new BusRegistry({ idleMs })
    const [used, held] = [rooms.get('a'), rooms.get('b')]
    const subscription = used.subscribe()
    vi.advanceTimersByTime(idleMs)
    publish(used, 1)
    await rooms.close()
    expect([used.closed, held.closed, rooms.size, vi.getTimerCount()]).toEqual([true, true, 0, 0])
    expect(await framesOf(subscription)).toEqual([1, DONE])
    expect(rooms.get('a').closed).toBe(true)
    expect([rooms.size, vi.getTimerCount()]).toEqual([0, 0])
  })

  it('waits for those that are being made', async () => {
    const bus = new BackedBus()
    let finish = () => {}
    const create = () =>
      new Promise<BackedBus>((resolve) => {
        finish = () => resolve(bus)
      })
    const rooms = new BusRegistry({ create })
    void rooms.get('a')
    const closing = rooms.close()
    expect(await settled(closing)).toBeUndefined()
    finish()
    await closing
    expect(bus.closed).toBe(true)
  })

  it('drops what was not read with drain: false, and so do using and await using', async () => {
    for (const end of [
      (rooms: BusRegistry) => rooms.close({ drain: false }),
      (rooms: BusRegistry) => rooms[Symbol.dispose](),
      (rooms: BusRegistry) => rooms[Symbol.asyncDispose](),
    ]) {
      const rooms = new BusRegistry()
      const subscription = rooms.get('a').subscribe()
      publish(rooms.get('a'), 1)
      await end(rooms)
      expect(await framesOf(subscription)).toEqual([DONE])
    }
  })

  it('refuses bad options, and closes nothing', () => {
    const rooms = new BusRegistry()
    const bus = rooms.get('a')
    expect(() => rooms.close({ drain: 'no' } as never)).toThrow(TypeError)
    expect([bus.closed, rooms.size]).toEqual([false, 1])
  })
})

describe('the options', () => {
  it.each<[object, ErrorConstructor]>([
    [{ idleMs: -1 }, RangeError],
    [{ idleMs: '5' }, TypeError],
    [{ maxBuses: 0 }, RangeError],
    [{ maxBuses: null }, TypeError],
    [{ create: {} }, TypeError],
  ])('are refused: %j', (options, error) => {
    const refused = expect(() => new BusRegistry(options))
    refused.toThrow(error)
    expect(() => new BusRegistry(options)).toThrow(Object.keys(options)[0])
  })
})
