import type { BusEvent } from '../../../core/api/event.ts'
import { readEntry } from '../entries.ts'
import { readEntries } from './read-page.ts'
import type { LogTail } from './tail.ts'

/** Reads the events with `afterId < id <= toId` for `readHistory`: from memory where possible, and otherwise from the log. */
export async function readRange(tail: LogTail, afterId: number, toId: number): Promise<BusEvent[]> {
  const { gateway, window } = tail
  const inMemory = window.ring.slice(afterId, toId)
  const lastId = (inMemory[0]?.id ?? toId + 1) - 1
  const events: BusEvent[] = []
  for (let id = afterId; id < lastId;) {
    const entries = await gateway.retryUntilTimeout('readHistory', () => readEntries(gateway, id, lastId))
    for (const entry of entries) {
      const event = readEntry(entry, window)
      if (event.id !== undefined) events.push(event)
    }
    id = entries.at(-1)?.id ?? lastId
  }
  if (tail.ageLimit?.isDue) await gateway.retryUntilTimeout('readHistory', (timeout) => tail.sync(timeout))
  return [...events, ...inMemory]
}
