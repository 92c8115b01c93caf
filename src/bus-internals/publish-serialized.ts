import { type BusEvent, EVENT_SCHEMA_VERSION } from '../core/api/event.ts'
import type { EventBus } from '../core/bus.ts'
import { CHARACTER_BYTES } from '../core/memory/memory-of.ts'
import { ENVELOPE_BYTES, rejection } from '../core/payload/draft.ts'
import { cacheOf, payloadJson, sizeOf, stamp, weightOf } from '../core/payload/encoding-cache.ts'
import { ownHubOf } from './hub-of.ts'

/**
 * Publishes an event that retains only the JSON of `payload`, for `payloadJson`. Its `data` is `notes`, which is not copied, and
 * counts as `notesBytes` in the memory budget. Only for a bus that the caller has constructed without schemas. Returns undefined like `publish`.
 */
export function publishSerialized(
  bus: EventBus,
  type: string,
  payload: unknown,
  notes: object,
  notesBytes: number,
): BusEvent | undefined {
  const hub = ownHubOf(bus)
  const draft = stamp({ id: 0, v: EVENT_SCHEMA_VERSION, type, data: notes })
  try {
    const cache = cacheOf(draft)
    const json = payloadJson({ type, data: payload }, cache)
    cache.tail = '}'
    weightOf(draft, ENVELOPE_BYTES + notesBytes + CHARACTER_BYTES * json.length)
  } catch {
    return hub.reject(rejection('not_serialisable', type))
  }
  // Only now, since `toJSON` may have published or closed the bus.
  if (hub.ended) return undefined
  draft.id = bus.lastEventId + 1
  const event = draft as BusEvent
  const bytes = sizeOf(event)
  hub.store.ring.append(event, bytes)
  hub.deliver(event, bytes)
  return event
}
