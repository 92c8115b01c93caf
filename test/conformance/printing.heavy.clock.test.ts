/** Printing is rate-limited for the whole process, so these rules need a fake clock. Redis and PostgreSQL use the log bus. */

import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { BusRegistry, EventBus, type SubscribeOptions } from '../../src/index.ts'
import { checkBus } from '../../src/testing/index.ts'
import { useConsole } from '../support/console.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { type ConformingBus, publish } from './world.ts'

type Options = { onDiagnostic: (() => void) | undefined }

const printed = useConsole()

const BACKENDS: Record<string, (options: Options) => ConformingBus | Promise<ConformingBus>> = {
  EventBus: (options) => new EventBus(options),
  SQLite: (options) => TestFile.forTest().open(options),
  'a shared log': (options) => createLogBus(new MemoryServer({ delay: async () => {} }).log(), options),
}

describe.each(Object.entries(BACKENDS))('an eviction on %s', (_, open) => {
  async function evictTwo(options: SubscribeOptions, onDiagnostic?: () => void): Promise<void> {
    const bus = await open({ onDiagnostic })
    onTestFinished(() => bus.close())
    for (const label of ['first', 'second']) bus.subscribe({ ...options, label, maxQueued: 1 })
    await publish(bus, 2)
    expect(bus.stats().evicted).toBe(2)
  }

  it('is printed once, with the remedy', async () => {
    await evictTwo({})
    expect(printed).toEqual([expect.stringMatching(/evicted.*"first".*onEvicted: 'resume'/)])
  })

  it('is not printed with onEvicted or onDiagnostic', async () => {
    await evictTwo({ onEvicted: 'end' })
    await evictTwo({}, () => {})
    expect(printed).toEqual([])
  })
})

describe.each(Object.entries(BACKENDS))('a publish after close() on %s', (name, open) => {
  // The clients of a bus in memory get a resync after a restart.
  const expected = name === 'EventBus' ? [] : [expect.stringContaining('published after close()')]
  const create = () => open({ onDiagnostic() {} })

  it('returns undefined, and is printed once if the bus is persistent', async () => {
    const bus = await create()
    await bus.close()
    for (let minute = 0; minute < 2; minute++) {
      expect(await bus.publish({ type: 'late' })).toBeUndefined()
      await vi.advanceTimersByTimeAsync(61_000)
    }
    expect(printed).toEqual(expected)
  })

  it('is printed once for all rooms of a closed registry', async () => {
    const rooms = new BusRegistry({ create })
    await rooms.close()
    for (const room of ['a', 'b'])
      expect(await (await rooms.get(room)).publish({ type: 'late' })).toBeUndefined()
    expect(printed).toEqual(expected)
  })

  it('is not printed if the bus had ended', async () => {
    const bus = await create()
    await bus.end()
    await bus.close()
    await bus.publish({ type: 'late' })
    expect(printed).toEqual([])
  })
})

it('checkBus prints nothing about its own publish after close()', async () => {
  await checkBus((options) => createLogBus(new MemoryServer({ delay: async () => {} }).log(), options), {
    numRuns: 10,
    seed: 1,
  })
  expect(printed).toEqual([])
})
