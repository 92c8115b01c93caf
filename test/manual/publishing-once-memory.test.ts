import { describe, onTestFinished } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { publishingOnceRecipes } from './publishing-once.ts'

describe('publishing once in memory', () => {
  publishingOnceRecipes(() => {
    const buses = new Map<string, EventBus>()
    return (key, options) => {
      const known = buses.get(key)
      if (known && !known.ended) return known
      const bus = new EventBus(options)
      // An outbox's relay polls until its bus closes, and would print errors about the closed database in later files.
      onTestFinished(() => bus.close())
      buses.set(key, bus)
      return bus
    }
  }, {})
})
