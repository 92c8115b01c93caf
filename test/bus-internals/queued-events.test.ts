import { expect, it } from 'vitest'
import { skipEvents } from '../../src/bus-internals/queued-events.ts'
import type { BusEvent } from '../../src/index.ts'
import { busWith, publish } from '../support/bus/bus.ts'
import { range } from '../support/bus/frames.ts'
import { framesOf } from '../support/bus/reading.ts'

it.each([0, 40])(
  'a reader among %d others that has skipped its whole queue gets later events',
  async (others) => {
    const bus = busWith(0)
    for (const _ of range(1, others)) bus.subscribe()
    const subscription = bus.subscribe()
    const events = range(1, 3).map(() => bus.publish({ type: 'a' }) as BusEvent)
    expect(skipEvents(subscription, events)).toBe(true)
    publish(bus, 2)
    expect(await framesOf(subscription)).toEqual([4, 5])
  },
)
