import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { failure, follow, never, QuietServer, settle, TICK, useFakeClock } from './scripted-log.ts'

useFakeClock()

/** In steps, since a turn of the event loop for each of so many timers would be slow. */
async function passInSteps(ms: number): Promise<void> {
  await settle()
  for (let left = ms; left > 0; left -= 500) {
    vi.advanceTimersByTime(500)
    await settle()
  }
}

type Method = 'sync' | 'read' | 'append'

/** A bus whose driver has begun to fail, with a replay and a publish. */
async function brokenRoom(methods: readonly Method[], error: Error) {
  const log = new QuietServer(3).log()
  const room = { state: 'working' as 'working' | 'broken' | 'silent', requests: 0 }
  for (const method of ['sync', 'read', 'append'] as const) {
    const send = log[method] as (...args: unknown[]) => Promise<never>
    log[method] = (...args: unknown[]): Promise<never> => {
      if (room.state === 'working' || !methods.includes(method)) return send(...args)
      room.requests++
      return room.state === 'silent' ? never() : Promise.reject(error)
    }
  }
  log.classify = (error) => (error as ReturnType<typeof failure>).kind ?? 'unknown'
  const bus = await createLogBus(log, { timeoutMs: 500, onDiagnostic() {} })
  onTestFinished(() => void bus.close({ drain: false }))
  room.state = 'broken'
  void bus.publish(TICK)
  follow(bus.subscribe({ lastEventId: 0 }))
  return Object.assign(room, { bus })
}

type Room = Awaited<ReturnType<typeof brokenRoom>>

async function brokenRooms(count: number, methods: readonly Method[], error: Error): Promise<Room[]> {
  const rooms = await Promise.all(Array.from({ length: count }, () => brokenRoom(methods, error)))
  await passInSteps(12_000)
  return rooms
}

const requestsOf = (rooms: Room[]) => rooms.reduce((sum, { requests }) => sum + requests, 0)
const availableOf = (rooms: Room[]) => rooms.filter(({ bus }) => bus.stats().backendAvailable).length

describe.each(['fatal', 'rejected'] as const)('a lasting failure (%s)', { timeout: 60_000 }, (kind) => {
  test.each<[Method[]]>([[['sync']], [['read']], [['sync', 'append']]])(
    'of %j costs a few requests for 100 buses, and logs that stay broken delay no others',
    async (methods) => {
      const rooms = await brokenRooms(100, methods, failure(kind))
      const before = requestsOf(rooms)
      await passInSteps(10_000)
      expect(requestsOf(rooms) - before).toBeLessThanOrEqual(60)
      expect(availableOf(rooms)).toBe(0)

      const repaired = rooms.slice(10, 90)
      for (const room of repaired) room.state = 'working'
      await passInSteps(4000)
      expect([availableOf(repaired), availableOf(rooms)]).toEqual([80, 80])
    },
  )
})

test('a silent probe delays no other', async () => {
  const rooms = await brokenRooms(20, ['read'], failure('fatal'))
  for (const room of rooms) room.state = 'silent'
  await passInSteps(2000)
  for (const room of rooms) room.state = 'working'
  await passInSteps(1000)
  expect(availableOf(rooms)).toBe(16)
})

test('a brief fault does not wait behind lasting ones', async () => {
  await brokenRooms(100, ['sync'], failure('rejected'))
  const rooms = await brokenRooms(1, ['sync'], failure('rejected'))
  for (const room of rooms) room.state = 'working'
  await passInSteps(1000)
  expect(availableOf(rooms)).toBe(1)
})

test('a backend does not wait behind one with another error', async () => {
  const rooms = await brokenRooms(3, ['sync'], new Error('timeout'))
  await brokenRooms(100, ['sync'], new Error('denied'))
  for (const room of rooms) room.state = 'working'
  await passInSteps(1000)
  expect(availableOf(rooms)).toBe(3)
})

test('closed buses are not probed', async () => {
  const rooms = await brokenRooms(5, ['sync', 'append'], failure('rejected'))
  await Promise.all(rooms.map(({ bus }) => bus.close()))
  await passInSteps(2000)
  expect(vi.getTimerCount()).toBe(0)
})
