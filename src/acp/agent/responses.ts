/* Sends the response to a client's request, on the stream where that client expects it. */

import { cancelledResponse, errorResponse, type Message } from '../messages.ts'
import type { LiveSession } from './live-session.ts'
import type { ClientRequest } from './requests.ts'

export const AGENT_GONE = 'the agent is no longer running'

/**
 * The session on whose stream the answer to a request is sent. Undefined stands for the stream of the connection: a client that
 * loads a session may open the session's stream only after the answer.
 */
function placeOfAnswer({ client, message, sessionId }: ClientRequest): string | undefined {
  const isRead = sessionId === undefined || client.hasOpened(sessionId)
  return message.method === 'session/load' && !isRead ? undefined : sessionId
}

export function answer(request: ClientRequest, result: unknown): void {
  request.client.respond({ jsonrpc: '2.0', id: request.message.id, result }, placeOfAnswer(request))
}

export function refuse(request: ClientRequest, reason = AGENT_GONE): void {
  request.client.respond(errorResponse(request.message.id, reason), placeOfAnswer(request))
}

export function cancelWaiting(request: ClientRequest): void {
  if (request.message.method === 'session/prompt') answer(request, { stopReason: 'cancelled' })
  else request.client.respond(cancelledResponse(request.message), placeOfAnswer(request))
}

export function replyAfterHistory(request: ClientRequest, session: LiveSession, given: Message): void {
  const { client } = request
  if (placeOfAnswer(request) === undefined) client.respond(given, undefined)
  else session.onceJoined(client, () => client.respond(given, session.id))
}
