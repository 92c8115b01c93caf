import { expect, it } from 'vitest'
import { ResumableSession } from '../../../src/server/session/index.ts'
import { busWith, publish } from '../../support/bus/bus.ts'
import { DONE } from '../../support/bus/frames.ts'
import { framesOf } from '../../support/bus/reading.ts'

it('an onClose that discards the closing bus also discards the queues of closed subscriptions', async () => {
  const bus = busWith(0)
  const subscription = bus.subscribe()
  new ResumableSession({ id: 's', bus, onClose: () => bus.close({ drain: false }) })
  publish(bus, 2)
  bus.end()
  bus.close()
  expect(await framesOf(subscription)).toEqual([DONE])
})
