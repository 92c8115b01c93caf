/** The chat rooms. Each has one bus for messages and typing, and one for presence. */
import { createProjection } from 'resumable-bus/state'
import { plain } from '../shared/serving.mjs'
import { openBus } from './backend.mjs'
import { presenceChannel } from './presence.mjs'
import { chat, isValid, MAX_TEXT_LENGTH, ROOMS } from './public/chat.js'

/** UTF-8 needs at most three bytes per UTF-16 code unit. */
const MAX_BODY_BYTES = 3 * MAX_TEXT_LENGTH

async function openRoom(name) {
  const bus = await openBus(`board:${name}`)
  const presence = await openBus(`board:${name}:presence`)
  const messages = createProjection(bus, { ...chat, storeAs: 'messages' })
  await messages.ready
  return [name, { bus, presence, messages }]
}

/** Resolves with undefined if the body is too large. */
async function readText(req) {
  const chunks = []
  let size = 0
  for await (const chunk of req) {
    size += chunk.length
    if (size <= MAX_BODY_BYTES) chunks.push(chunk)
  }
  return size <= MAX_BODY_BYTES ? Buffer.concat(chunks).toString() : undefined
}

export async function openRooms() {
  const rooms = new Map(await Promise.all(ROOMS.map(openRoom)))

  return {
    /** Resolves `messages:<room>` and `presence:<room>`, and refuses any other channel. */
    channel(name, user) {
      const [, kind, roomName] = /^(messages|presence):(\w+)$/.exec(name) ?? []
      const room = rooms.get(roomName)
      if (!room) return undefined
      if (kind === 'presence') return presenceChannel(room.presence, user)
      return { bus: room.bus, snapshot: room.messages }
    },

    /** Handles `POST /rooms/<room>/messages` and `POST /rooms/<room>/typing`. */
    async post(path, user, req, res) {
      const [, roomName, kind] = /^\/rooms\/(\w+)\/(messages|typing)$/.exec(path) ?? []
      const room = rooms.get(roomName)
      if (!room) return plain(res, 404, 'Not found.')
      if (kind === 'typing') room.bus.publishEphemeral({ type: 'typing', data: user })
      else {
        const text = await readText(req)
        if (!isValid(text, MAX_TEXT_LENGTH)) {
          return plain(res, 400, `A message must have 1 to ${MAX_TEXT_LENGTH} characters.`)
        }
        await room.bus.publish({ type: 'message', data: { user, text } })
      }
      return plain(res, 204)
    },

    close: () =>
      Promise.all([...rooms.values()].flatMap(({ bus, presence }) => [bus.close(), presence.close()])),
  }
}
