// Manual: docs/guides/snapshots.md
import type { BusLike } from 'resumable-bus'

export const startOver =
  <State>(bus: BusLike, initial: State) =>
  async () => {
    await bus.catchUp?.()
    return { data: initial, lastEventId: bus.earliestAvailableId - 1, epoch: bus.epoch }
  }
