import { describe } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { publishingOnceRecipes } from './publishing-once.ts'

describe('publishing once in memory', () => {
  publishingOnceRecipes(() => {
    const buses = new Map<string, EventBus>()
    return (key, options) => {
      const known = buses.get(key)
      const bus = known && !known.ended ? known : new EventBus(options)
      buses.set(key, bus)
      return bus
    }
  }, {})
})
