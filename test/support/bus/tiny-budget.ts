/* A memory budget that a few events fill. A process reads its limit once, so this needs an isolated test file. */

import { afterAll, beforeAll, vi } from 'vitest'
import { EventBus, type Subscription } from '../../../src/index.ts'

export const BUDGET_BYTES = 2 ** 20

/** About 35 events with this text fill the budget. */
export const LARGE_TEXT = 'x'.repeat(10_000)

export function useTinyBudget(): void {
  beforeAll(() => {
    vi.spyOn(process, 'constrainedMemory').mockReturnValue(4 * BUDGET_BYTES)
    // The first check comes only after 4 MiB.
    flood().close()
  })
  afterAll(() => void vi.restoreAllMocks())
}

/** Publishes several budgets of large events. */
export function flood(bus = new EventBus(), count = 200): EventBus {
  for (let n = 0; n < count; n++) bus.publish({ type: 'large', data: LARGE_TEXT })
  return bus
}

/** As the end of its bus does, but for this subscription alone. The method is not declared. */
export function closeKeepingQueue(subscription: Subscription): void {
  ;(subscription as Subscription & { close(): void }).close()
}
