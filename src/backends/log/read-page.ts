import type { BusEvent } from '../../core/api/event.ts'
import type { Backend } from './backend.ts'
import { checkPage, type EpochBounds, readEntry } from './entries.ts'
import type { Page } from './page-cache.ts'
import type { LogEntry } from './shared-log.ts'

/** Reads the oldest events with `afterId < id <= toId`, up to the first gap between them. */
export async function readPage(
  backend: Backend,
  bounds: EpochBounds,
  afterId: number,
  toId: number,
): Promise<Page> {
  const events: BusEvent[] = []
  let length = 0
  // A reply may have nothing but entries of other programs.
  for (let id = afterId; events.length === 0 && id < toId; ) {
    const entries = await readEntries(backend, id, toId)
    for (const entry of entries) {
      if (events[0] && entry.id !== events[0].id + events.length) break
      const event = readEntry(entry, bounds)
      if (event.id === undefined) continue
      events.push(event)
      length += entry.json.length
    }
    id = entries.at(-1)?.id ?? toId
  }
  return { events, length }
}

/** One read of older entries, whose outcome counts toward the health of the bus. */
export async function readEntries(
  backend: Backend,
  afterId: number,
  toId: number,
): Promise<readonly LogEntry[]> {
  if (!backend.isAvailable) throw backend.lastError
  const { health, log } = backend
  const read = async () => checkPage(await backend.inLine(log.read(afterId, toId)), afterId, toId)
  try {
    const entries = await read()
    health.onSuccess('read')
    return entries
  } catch (error) {
    if (backend.classify(error) === 'fatal') health.onFailure('read', error, read)
    else if (backend.isAvailable) health.onRetry('read', error, read)
    throw error
  }
}
