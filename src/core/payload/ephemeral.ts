/* Events that matter only now, such as typing indicators. They have no ID, and are never retained or queued. */

import type { EphemeralEvent } from '../api/event.ts'
import type { CheckedSchemas } from '../api/schemas.ts'
import { draftOf, type Rejection, rejection } from './draft.ts'
import { cacheJson, sizeOf, stamp } from './encoding-cache.ts'

/** In UTF-8 bytes of JSON. The same on every backend, so that a program can switch between them. */
export const MAX_EPHEMERAL_BYTES = 65_536

/** Serializes the event at once, since it is of no use unless it can be sent. A rejection has no `v`. */
export function ephemeralOf(input: unknown, schemas?: CheckedSchemas): EphemeralEvent | Rejection {
  const draft = draftOf(input, false, schemas)
  if (draft.id === undefined) return draft
  const { id, ...envelope } = draft
  const event = Object.freeze(stamp(envelope)) as EphemeralEvent
  try {
    cacheJson(event)
  } catch {
    return rejection('not_serialisable', event.type)
  }
  return sizeOf(event) > MAX_EPHEMERAL_BYTES ? rejection('too_large', event.type) : event
}
