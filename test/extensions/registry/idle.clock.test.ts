import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { BusRegistry, EventBus } from '../../../src/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { testHeldBuses } from './held-buses.ts'

describe.each(['synchronous', 'async'])('a held SQLite bus, whose create is %s', (kind) => {
  testHeldBuses(() => {
    const file = TestFile.forTest()
    return (key) => (kind === 'async' ? Promise.resolve(file.open({}, key)) : file.open({}, key))
  })
})

describe('a held bus on a shared log', () => {
  testHeldBuses(() => {
    const server = new MemoryServer()
    return (name) => createLogBus((name === 'job' ? server : new MemoryServer()).log())
  })
})

// A `deref()` during incremental marking keeps its target alive, which a forced collection does not show.
test('sweeps, deadlines and stats do not touch released buses', () => {
  vi.useFakeTimers()
  const deref = vi.spyOn(WeakRef.prototype, 'deref')
  onTestFinished(() => {
    deref.mockRestore()
    vi.useRealTimers()
  })
  const create = () => new EventBus({ maxAgeMs: 3_600_000 })
  const rooms = new BusRegistry({ create, idleMs: 1000, maxTotalBytes: 2 ** 20 })
  const held = Array.from({ length: 100 }, (_, n) => {
    const bus = rooms.get(`${n}`)
    bus.publish({ type: 'done' })
    vi.advanceTimersByTime(1000)
    return bus
  })
  held[0]?.trim()
  expect(rooms.stats()).toMatchObject({ buses: 0, ringEvents: 99 })
  expect(deref).not.toHaveBeenCalled()
})
