// Manual: docs/guides/handlers.md
import { type BusEvent, type BusLike, followBus } from 'resumable-bus'

export interface Task {
  loadCursor(): Promise<string | undefined>
  saveCursor(cursor: string): Promise<void>
  handle(event: BusEvent): Promise<void>
  /** Makes up for lost events, for example by reindexing your tables. Must cover all events published before the call. */
  rebuild(): Promise<void>
}

export async function runWorker(bus: BusLike, task: Task, signal: AbortSignal) {
  const saved = (await task.loadCursor()) ?? '0' // the first run starts at the first event
  let rebuiltTo = 0 // a full log deletes further events during a rebuild, which already covers them
  for await (const { cursor, frame } of followBus(bus, { cursor: saved, signal })) {
    if (frame.id !== undefined) {
      rebuiltTo = 0 // a later gap is a new loss
      await task.handle(frame)
    } else if (frame.type === 'state_resync_required') {
      const { reason, earliestAvailableId } = frame.data
      if (reason !== 'ring_evicted' || earliestAvailableId - 1 > rebuiltTo) {
        rebuiltTo = bus.lastEventId
        await task.rebuild()
      }
    }
    await task.saveCursor(cursor)
  }
}
