/* Lets streams leave events in their subscriptions, and take them together. */

import type { Subscription } from '../core/api/bus-like.ts'
import type { BusEvent } from '../core/api/event.ts'
import { Reader } from '../core/delivery/reader.ts'

/** Whether it has no replay to read, and would queue this much more without a warning. */
export function hasRoomFor(subscription: Subscription, events: number, bytes: number): boolean {
  return (
    (subscription as Partial<Reader>).intake?.hasRoomFor(events, bytes) === true && !subscription.isReplaying
  )
}

/** The event that is `at` places behind the next frame, if `skipEvents` may remove it. */
export function peekEvent(subscription: Subscription, at: number): BusEvent | undefined {
  const frame = Reader.backlogOf(subscription)?.at(at)
  return frame?.id === undefined ? undefined : (frame as BusEvent)
}

/** Counts the next frames as delivered if they are exactly these events, of which there is at least one. */
export function skipEvents(subscription: Subscription, events: readonly BusEvent[]): boolean {
  if (!Reader.backlogOf(subscription)?.skip(events)) return false
  const reader = subscription as Reader
  reader.lastDeliveredId = events.at(-1)?.id as number
  return true
}
