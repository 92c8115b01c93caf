/** Printing is rate-limited for the whole process, so these rules need a fake clock. Redis and PostgreSQL use the log bus. */

import { describe, expect, it, onTestFinished } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { EventBus, type SubscribeOptions } from '../../src/index.ts'
import { useConsole } from '../support/console.ts'
import { MemoryServer } from '../support/memory-log.ts'
import { TestFile } from '../support/sqlite-bus.ts'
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
