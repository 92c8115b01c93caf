// Manual: docs/guides/handlers.md
import { type BusEvent, type BusLike, followBus } from 'resumable-bus'

export interface Task {
  loadCursor(): Promise<string | undefined>
  saveCursor(cursor: string): Promise<void>
  handle(event: BusEvent): Promise<void>
  /** Makes up for events that are no longer retained, for example by reindexing your tables. */
  rebuild(): Promise<void>
}

export async function runWorker(bus: BusLike, task: Task, signal: AbortSignal) {
  const saved = (await task.loadCursor()) ?? '0' // the first run starts at the first event
  for await (const { cursor, frame } of followBus(bus, { cursor: saved, signal })) {
    if (frame.id !== undefined) await task.handle(frame)
    else if (frame.type === 'state_resync_required') await task.rebuild()
    await task.saveCursor(cursor)
  }
}
