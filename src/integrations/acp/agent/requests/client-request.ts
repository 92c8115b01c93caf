import type { ErrorCode } from '../../../../util/error-code.ts'
import { errorResponse, fieldsOf, listOf, type Message } from '../../messages.ts'
import { AUTOMATIC_ID } from '../../wire.ts'
import type { ClientConnection } from '../client-connection.ts'
import type { PendingMessages } from '../pending-messages.ts'

export const AGENT_GONE = 'the agent is no longer running'
export const SESSION_IN_USE =
  'the session is in use by another agent: close it there first, or disconnect that client. If a turn is still running, try again when it has ended'
export const SESSION_MOVED = 'the session has moved to another agent: open it again to continue here'
export const SESSION_LOST =
  'the session stopped in the agent, so the prompt did not run. Open the session again, and check its mode'
export const SESSION_CLOSED = 'the session is closed'

/** The user did not ask for it, so it must cost no other client or work anything. */
export function isAutomatic({ id }: Message): boolean {
  return typeof id === 'string' && id.startsWith(AUTOMATIC_ID)
}

/** A client's request, until it has a response. */
export class ClientRequest {
  /** The connection that gets the response. A prompt follows its client to a new connection. */
  client: ClientConnection
  message: Message
  readonly receivedAt: number = Date.now()
  /** The client has opened the session again since, so its view no longer shows this prompt. */
  predatesView = false
  readonly #sessionId: string | undefined
  readonly #pending: PendingMessages

  /** `sessionId` names the stream that the client expects the response on. */
  constructor(
    client: ClientConnection,
    message: Message,
    sessionId: string | undefined,
    pending: PendingMessages,
  ) {
    this.client = client
    this.message = message
    this.#sessionId = sessionId
    this.#pending = pending
  }

  get isPrompt(): boolean {
    return this.message.method === 'session/prompt'
  }

  /** Over HTTP, a client may open a session's stream only after the response to `session/load`. */
  get precedesSessionStream(): boolean {
    const sessionId = this.#sessionId
    return (
      this.message.method === 'session/load' && sessionId !== undefined && !this.client.hasOpened(sessionId)
    )
  }

  /** Releases the content of a prompt that the agent has read, since its turn may last for hours. */
  dropContent(): void {
    const { jsonrpc, id, method, params } = this.message
    const { sessionId, prompt } = fieldsOf(params)
    const rest = { jsonrpc, id, method, params: { sessionId } }
    // The turn keeps a copy of the text, to recognize its echo.
    const length = listOf(prompt).reduce(
      (sum, { text }) => sum + (typeof text === 'string' ? text.length : 0),
      0,
    )
    this.#pending.shrink(this.message, rest, length)
    this.message = rest
  }

  /** Sends a response under this request's ID. False if the client does not get it. */
  respond(response: Message): boolean {
    this.#pending.delete(this.message)
    const sessionId = this.precedesSessionStream ? undefined : this.#sessionId
    return this.client.respond({ ...response, id: this.message.id }, sessionId)
  }

  succeed(result: unknown): void {
    this.respond({ jsonrpc: '2.0', id: null, result })
  }

  fail(code: ErrorCode, reason: string, rpcCode?: number): void {
    this.respond(errorResponse(null, reason, { code }, rpcCode))
  }
}
