// Manual: docs/production/erasure.md
import { type BusEvent, type BusLike, EventBus } from 'resumable-bus'
import { createProjection, type Projection } from 'resumable-bus/state'

type Message = { userId: string; text: string }
type RoomEvent = BusEvent<'said', Message> | BusEvent<'user_erased', { userId: string }>

export function reduce(messages: Message[], event: RoomEvent): Message[] {
  if (event.type === 'said') return [...messages, event.data].slice(-1000)
  if (event.type === 'user_erased') return messages.filter(({ userId }) => userId !== event.data.userId)
  return messages
}

const projections = new WeakMap<BusLike, Projection<Message[]>>()

/** Call it once for each bus that you open, also in scripts. */
export function projectMessages(room: BusLike) {
  const projection = createProjection(room, { initial: [], reduce, storeAs: 'messages' })
  projections.set(room, projection)
  return projection
}

/** Safe to repeat. Stop the user from publishing first. */
export async function eraseUser(room: BusLike, userId: string) {
  if (room.ended && room instanceof EventBus) return room.close() // which deletes an in-memory room's events
  const event = await room.publish({ type: 'user_erased', data: { userId } })
  if (!event || !room.trim) throw new Error('the room has ended, or cannot be trimmed')
  await projections.get(room)?.ready // rejects for an outdated state
  await room.trim(event.id)
}
