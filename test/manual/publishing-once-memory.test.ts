import { describe } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { publishingOnceRecipes } from './publishing-once.ts'

describe('publishing once in memory', () => {
  publishingOnceRecipes(() => {
    const buses = new Map<string, EventBus>()
    return (key) => {
      const known = buses.get(key)
      if (known && !known.ended) return known
      const bus = new EventBus()
      buses.set(key, bus)
      return bus
    }
  }, {})
})
