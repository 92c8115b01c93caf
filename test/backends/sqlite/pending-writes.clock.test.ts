import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { createSqliteBus } from '../../../src/backends/sqlite/index.ts'
import { type BusLike, BusRegistry } from '../../../src/index.ts'
import { passWithTurns } from '../../support/clock.ts'
import { failing, TestDatabase } from '../../support/sqlite/database.ts'

const IDLE_MS = 300

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

const unwrapped = (bus: BusLike) => bus
/** Has only the public members. */
const wrapped = (bus: BusLike) =>
  new Proxy({} as BusLike, {
    get(_, name) {
      const member = typeof name === 'string' ? Reflect.get(bus, name) : undefined
      return typeof member === 'function' ? member.bind(bus) : member
    },
  })

/** The disk fills after the first event of `job`, in a turn that still accepts more. */
function start(wrap = unwrapped) {
  const connection = new TestDatabase(':memory:')
  const { disk, database } = failing(connection)
  const printed = vi.spyOn(console, 'error').mockImplementation(() => {})
  const create = (key: string) => wrap(createSqliteBus({ database, key, onDiagnostic() {} }))
  const rooms = new BusRegistry({ idleMs: IDLE_MS, maxBuses: 2, create })
  onTestFinished(() => rooms.close().then(() => connection.close()))
  const [job, other] = [rooms.get('job'), rooms.get('other')]
  job.publish({ type: 'stored' })
  disk.isFull = true
  return { rooms, job, other, disk, printed }
}

describe.each([
  ['event', (bus: BusLike) => bus.publish({ type: 'pending' }), [2, false]],
  ['end', (bus: BusLike) => bus.end(), [1, true]],
])('a room with a pending %s', (_, write, stored) => {
  test.each([unwrapped, wrapped])('goes idle only after the disk has recovered (%o)', async (wrap) => {
    const { rooms, job, other, disk, printed } = start(wrap)
    write(job)
    await passWithTurns(5000)
    expect([job.closed, other.closed]).toEqual([false, true])
    disk.isFull = false
    await passWithTurns(2000)
    expect(rooms.size).toBe(0)
    expect([rooms.get('job').lastEventId, rooms.get('job').ended]).toEqual(stored)
    await rooms.close()
    expect(printed).not.toHaveBeenCalled()
  })

  test("keeps the file's last room open after its own deletion", async () => {
    const { rooms, job, disk } = start()
    write(job)
    rooms.delete('job')
    await passWithTurns(5000)
    disk.isFull = false
    await passWithTurns(2000)
    expect([rooms.size, rooms.get('job').lastEventId, rooms.get('job').ended]).toEqual([0, ...stored])
  })

  test('is not closed to make room at maxBuses', () => {
    const { rooms, job, other } = start()
    other.subscribe()
    write(job)
    vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 2 * IDLE_MS)
    expect(() => rooms.get('third')).toThrow(expect.objectContaining({ code: 'bus_limit_exceeded' }))
    expect(job.closed).toBe(false)
  })
})

test('closing the last bus prints the number and the keys of the lost writes', () => {
  const { job, other, printed } = start()
  for (const type of ['one', 'two']) job.publish({ type })
  other.end()
  job.close()
  expect(printed).not.toHaveBeenCalled()
  other.close()
  expect(printed).toHaveBeenCalledExactlyOnceWith(expect.stringMatching(/lost 3 .*: "job", "other"$/))
})
