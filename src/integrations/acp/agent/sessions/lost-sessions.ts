/*
 * Claude runs a process for each session. If that dies, the agent fails the session's requests until it gets a load, which may bring the
 * session back in a looser mode. Only a client's own load shows it that mode, so its prompts are refused until then.
 */

import { fieldsOf, type Message, RPC_RESOURCE_NOT_FOUND, sessionOf } from '../../messages.ts'
import type { ClientConnection } from '../client-connection.ts'

/** Others, such as `session/fork`, may also miss a healthy session that is not stored yet. */
const METHODS: readonly unknown[] = ['session/prompt', 'session/set_mode', 'session/set_config_option']

/** In version 2, Claude reports the loss as an internal error. */
const ASKS_TO_RESUME = /resume the session/i

/** Whether the response says that the agent has lost the request's session. An error with more data is about something else, such as a file. */
export function reportsLostSession(request: Message, { error }: Message): boolean {
  const { code, message, data } = fieldsOf(error)
  const { sessionId, ...otherData } = fieldsOf(data)
  return (
    METHODS.includes(request.method) &&
    sessionId === sessionOf(request) &&
    Object.keys(otherData).length === 0 &&
    (code === RPC_RESOURCE_NOT_FOUND || (typeof message === 'string' && ASKS_TO_RESUME.test(message)))
  )
}

/** For each client, the sessions that were lost while it was in them, and that it has not opened since. */
export class LostSessions {
  readonly #ids = new WeakMap<ClientConnection, Set<string>>()

  has(client: ClientConnection, sessionId: string): boolean {
    return this.#ids.get(client)?.has(sessionId) === true
  }

  add(client: ClientConnection, sessionId: string): void {
    this.#ids.set(client, (this.#ids.get(client) ?? new Set<string>()).add(sessionId))
  }

  delete(client: ClientConnection, sessionId: string): void {
    this.#ids.get(client)?.delete(sessionId)
  }
}
