/* A placeholder for a stored event that cannot be read. It keeps the ring free of holes, and never reaches a subscriber. */

import { type BusEvent, controlFrame, type StateResyncRequired } from './event.ts'

/** Its type is reserved, so no published event looks like it. */
export function lostEvent(id: number, epoch: string): BusEvent {
  const data = {
    reason: 'not_serialisable',
    lastDeliveredId: id - 1,
    earliestAvailableId: id + 1,
    epoch,
  } as const
  return { ...controlFrame('state_resync_required', data), id }
}

/** The frame to deliver instead of a placeholder. Undefined for any other event. */
export function lossOf({ type, data }: BusEvent): StateResyncRequired | undefined {
  return type === 'state_resync_required'
    ? controlFrame(type, data as StateResyncRequired['data'])
    : undefined
}
