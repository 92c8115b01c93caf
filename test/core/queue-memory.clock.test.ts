/** A process of its own keeps the collections short. */

import { expect, it } from 'vitest'
import { busWith } from '../support/bus/bus.ts'
import { take } from '../support/bus/reading.ts'
import { publishWatched } from '../support/bus/watched.ts'
import { Watched } from '../support/garbage.ts'

it('a subscription keeps only its unread events alive', async () => {
  const bus = busWith(0, { ringSize: 0 })
  const watched = new Watched()
  const subscription = bus.subscribe()
  publishWatched(bus, watched, 5)
  await take(subscription, 3)
  expect([await watched.alive(), subscription.queued]).toEqual([[3, 4], 2])
})
