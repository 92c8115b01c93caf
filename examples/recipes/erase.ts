// Manual: docs/production/erasure.md
import type { BusEvent, BusLike } from 'resumable-bus'
import { createProjection } from 'resumable-bus/state'

type Message = { userId: string; text: string }
type RoomEvent = BusEvent<'said', Message> | BusEvent<'user_erased', { userId: string }>

export function reduce(messages: Message[], event: RoomEvent): Message[] {
  if (event.type === 'said') return [...messages, event.data].slice(-1000)
  if (event.type === 'user_erased') return messages.filter(({ userId }) => userId !== event.data.userId)
  return messages
}

/** Call it once for each bus that you open, also in scripts. */
export function projectMessages(room: BusLike) {
  return createProjection(room, { initial: [], reduce, storeAs: 'messages' })
}

/** Safe to repeat. Stop the user from publishing first. */
export async function eraseUser(room: BusLike, userId: string) {
  const event = await room.publish({ type: 'user_erased', data: { userId } })
  if (!event || !room.trim) throw new Error('the room has ended, or cannot be trimmed')
  await room.trim(event.id)
}
