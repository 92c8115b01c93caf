/** Reading frames that may first have to come from the file. */

import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import type { SubscribeOptions, Subscription } from '../../../src/index.ts'
import { DONE, type Notation, notationOf } from '../bus/frames.ts'
import { within } from '../until.ts'

/** Waits for this many frames. The end of the stream counts as one. */
export async function nextFrames(subscription: Subscription, count: number): Promise<Notation[]> {
  const frames: Notation[] = []
  while (frames.length < count) {
    const { done, value } = await within(subscription.next(), `a frame after ${JSON.stringify(frames)}`)
    frames.push(done ? DONE : notationOf(value))
  }
  return frames
}

/** The IDs of a replay, and the types of the control frames before `replay_complete`. */
export async function replayOf(
  bus: Pick<SqliteBus, 'subscribe'>,
  options: SubscribeOptions = { lastEventId: 0 },
): Promise<(number | string)[]> {
  const frames: (number | string)[] = []
  for await (const { id, type } of bus.subscribe(options)) {
    if (type === 'replay_complete') break
    frames.push(id ?? type)
  }
  return frames
}
