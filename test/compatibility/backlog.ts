/** Backlogs beyond the ring, and what a stored handler makes of them. */

import { expect } from 'vitest'
import * as router from '../../src/extensions/router/index.ts'
import type { BusLike } from '../../src/index.ts'
import { until } from '../support/until.ts'

export const COUNTING = { initial: 0, reduce: (count: number) => count + 1, storeAs: 'count' }

export async function importEvents(bus: BusLike, count: number): Promise<void> {
  for (let left = count; left > 0; left -= 1000) {
    await Promise.all(Array.from({ length: Math.min(left, 1000) }, () => bus.publish({ type: 'order' })))
  }
}

/** Runs the handler `mails` to the end of the log. The default `lastEventId` makes it skip everything if its state is gone. */
export async function catchUp(
  bus: BusLike,
  lastEventId = bus.lastEventId,
  { handleEvents, waitForHandlers } = router,
) {
  const ids: number[] = []
  const gaps: router.Gap[] = []
  const errors: unknown[] = []
  const handler = handleEvents(
    bus,
    {
      type: 'order',
      storeAs: 'mails',
      lastEventId,
      concurrency: 1000,
      onGap: (gap) => gaps.push(gap),
      onError: (error) => errors.push(error),
    },
    ({ id }) => void ids.push(id),
  )
  await waitForHandlers([handler])
  await until(() => handler.position === bus.lastEventId, 'the handler to catch up', 30_000)
  await handler.close()
  expect(errors).toEqual([])
  return { ids, gaps }
}
