import type { BusEvent } from '../../../core/api/event.ts'
import { checkPage, type EpochBounds, readEntry } from '../entries.ts'
import type { Gateway } from '../requests/gateway.ts'
import type { LogEntry } from '../shared-log.ts'
import type { Page } from './page-cache.ts'

/** Reads the oldest events with `afterId < id <= toId`, up to the first gap between them. */
export async function readPage(
  gateway: Gateway,
  bounds: EpochBounds,
  afterId: number,
  toId: number,
): Promise<Page> {
  const events: BusEvent[] = []
  let length = 0
  // A reply may have nothing but entries of other programs.
  for (let id = afterId; events.length === 0 && id < toId;) {
    const entries = await readEntries(gateway, id, toId)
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
  gateway: Gateway,
  afterId: number,
  toId: number,
): Promise<readonly LogEntry[]> {
  if (!gateway.isConnected) throw gateway.lastError
  const { health, log } = gateway
  const read = async () => checkPage(await gateway.inLine(log.read(afterId, toId)), afterId, toId)
  try {
    const entries = await read()
    health.onSuccess('read')
    return entries
  } catch (error) {
    if (gateway.classify(error) === 'fatal') health.onFailure('read', error, read)
    else if (gateway.isConnected) health.onRetry('read', error, read)
    throw error
  }
}
