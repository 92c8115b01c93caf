import type { BusLike, Subscription } from '../../core/api/bus-like.ts'
import type { BusEvent, StateResyncRequired } from '../../core/api/event.ts'
import { patternFilter } from './match-events.ts'
import type { PatternSegment } from './pattern.ts'

/**
 * Calls back within `publish` with each event that matches. It takes one slot of the bus and queues nothing, so it cannot
 * fall behind. The subscription that it returns brings no events, only gaps in a shared log and the end.
 */
export function listen(
  bus: BusLike,
  pattern: readonly PatternSegment[],
  onEvent: (event: BusEvent) => void,
  label?: string,
): Subscription {
  const filter = patternFilter(pattern, (event) => {
    onEvent(event)
    return false
  })
  return bus.subscribe({ filter, label, warnings: false })
}

/** Calls back when such a subscription has ended, with the error if it failed. That may be at once. Until then, calls `onGap`. */
export function onEnd(
  subscription: Subscription,
  callback: (error?: unknown) => void,
  onGap?: (gap: StateResyncRequired) => void,
): void {
  const wait = (): void =>
    subscription.receive(({ done, value }) => {
      if (done) return callback()
      if (value.type === 'state_resync_required') onGap?.(value as StateResyncRequired)
      wait()
    }, callback)
  wait()
}
