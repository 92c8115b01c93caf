import type { BusEvent } from '../../core/event.ts'
import { readEntry } from './entries.ts'
import { readEntries } from './read-page.ts'
import type { LogTail } from './tail.ts'

/** Reads the events with `afterId < id <= toId`: from memory where possible, and otherwise from the log. */
export async function readRange(
  tail: LogTail,
  afterId: number,
  toId: number,
  operation = 'readHistory',
): Promise<BusEvent[]> {
  const { backend, window } = tail
  const inMemory = window.ring.slice(afterId, toId)
  const lastId = (inMemory[0]?.id ?? toId + 1) - 1
  const events: BusEvent[] = []
  for (let id = afterId; id < lastId; ) {
    const entries = await backend.confirm(operation, () => readEntries(backend, id, lastId))
    for (const entry of entries) {
      const event = readEntry(entry, window)
      if (event.id !== undefined) events.push(event)
    }
    id = entries.at(-1)?.id ?? lastId
  }
  if (tail.expiry?.isDue) await backend.confirm(operation, (timeout) => tail.sync(timeout))
  return [...events, ...inMemory]
}

/** Catches up, and returns those of these events that the bus still retains, by ID. Returns none if the epoch has changed. */
export async function readRetained(
  tail: LogTail,
  epoch: string,
  ids: readonly number[],
): Promise<Map<number, BusEvent>> {
  await tail.backend.confirm('publish', (timeout) => tail.catchUp(timeout))
  const wanted = new Set(ids.filter((id) => id >= tail.earliestId))
  const events = new Map<number, BusEvent>()
  // One read for each run of IDs, since a sender often repeats many events in a row.
  for (const firstId of wanted) {
    if (wanted.has(firstId - 1)) continue
    let lastId = firstId
    while (wanted.has(lastId + 1)) lastId++
    for (const event of await readRange(tail, firstId - 1, lastId, 'publish')) events.set(event.id, event)
  }
  return tail.epoch === epoch ? events : new Map()
}
