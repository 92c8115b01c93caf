import type { Subscription } from '../../../src/index.ts'

/** The IDs or types of the frames that are available now. Ends the subscription. */
export function readAll(subscription: Subscription): (number | string)[] {
  const frames: (number | string)[] = []
  for (let frame = subscription.tryNext(); frame; frame = subscription.tryNext())
    frames.push(frame.id ?? frame.type)
  void subscription.return()
  return frames
}
