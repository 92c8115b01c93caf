/* A placeholder for a stored event that cannot be read. It keeps the ring free of holes, and never reaches a subscriber. */

import { type BusEvent, controlFrame, type StateResyncRequired } from './event.ts'

/** The data of a `state_resync_required` in place of an event that JSON cannot carry. The client's cursor moves past the event. */
export function lostEventData(id: number, epoch: string): StateResyncRequired['data'] {
  return { reason: 'not_serialisable', lastDeliveredId: id - 1, earliestAvailableId: id + 1, epoch }
}

/** Its type is reserved, so no published event looks like it. */
export function lostEvent(id: number, epoch: string): BusEvent {
  return { ...controlFrame('state_resync_required', lostEventData(id, epoch)), id }
}

/** The frame to deliver instead of a placeholder. Undefined for any other event. */
export function lossOf({ type, data }: BusEvent): StateResyncRequired | undefined {
  return type === 'state_resync_required'
    ? controlFrame(type, data as StateResyncRequired['data'])
    : undefined
}
