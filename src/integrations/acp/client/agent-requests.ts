import { fieldsOf, keyOf, type Message, notification } from '../messages.ts'

interface AgentRequest {
  readonly id: unknown
  readonly session: string | undefined
  /** Distinguishes the request from a later one that has the same ID. */
  readonly json: string
  /** The connection was lost, and the bridge has not sent the request again. */
  isUnconfirmed: boolean
  /** Another client has responded, or the agent has cancelled the request. */
  isCancelled: boolean
  /** The user's response. It is held back while the request is unconfirmed. */
  response?: Message
}

/** The agent's requests, such as those for permission, whose responses have not been sent. */
export class AgentRequests {
  readonly #requests = new Map<string, AgentRequest>()
  /** Requests that the client has cancelled. The user may still respond to them. */
  readonly #obsolete = new Set<string>()
  /** The request of each response, for as long as a connection retains the response. */
  readonly #byResponse = new WeakMap<Message, AgentRequest>()
  readonly #deliver: (message: Message) => void
  readonly #sendResponse: (response: Message) => void

  /**
   * `deliver` gets a `$/cancel_request` for each request that no longer needs a response. `sendResponse` gets a response that was
   * held back, once its request has arrived again.
   */
  constructor(deliver: (message: Message) => void, sendResponse: (response: Message) => void) {
    this.#deliver = deliver
    this.#sendResponse = sendResponse
  }

  /** To be called with each request that arrives. Returns false for one that the user already has. */
  receive(message: Message, session: string | undefined): boolean {
    const key = keyOf(message.id)
    const json = JSON.stringify(message)
    const earlier = this.#requests.get(key)
    const known = earlier?.isCancelled ? undefined : earlier
    if (known?.json === json) {
      const heldBack = known.isUnconfirmed ? known.response : undefined
      known.isUnconfirmed = false
      if (heldBack) this.#sendResponse(heldBack)
      return false
    }
    if (known) this.#cancel(known)
    else this.#obsolete.delete(key)
    this.#requests.set(key, { id: message.id, session, json, isUnconfirmed: false, isCancelled: false })
    return true
  }

  /** To be called with the params of each `$/cancel_request` that arrives. The next request may reuse the ID. */
  cancelled(params: unknown): void {
    const request = this.#requests.get(keyOf(fieldsOf(params).requestId))
    if (request) request.isCancelled = true
  }

  sessionOf(response: Message): string | undefined {
    return this.#requests.get(keyOf(response.id))?.session
  }

  /** To be called with each response. Returns false if its request is obsolete or unconfirmed. */
  shouldSend(response: Message): boolean {
    if (this.#obsolete.delete(keyOf(response.id))) return false
    const request = this.#requests.get(keyOf(response.id))
    if (!request) return true
    request.response = response
    this.#byResponse.set(response, request)
    return !request.isUnconfirmed
  }

  sent(response: Message): void {
    const request = this.#requests.get(keyOf(response.id))
    if (request?.response === response && !request.isUnconfirmed) this.#requests.delete(keyOf(response.id))
  }

  /** The responses among `unacknowledged` may be lost too. The bridge sends the requests that are still pending again. */
  connectionLost(unacknowledged: readonly Message[]): void {
    for (const message of unacknowledged) {
      const request = this.#byResponse.get(message)
      if (request) this.#requests.set(keyOf(request.id), request)
    }
    for (const request of this.#requests.values()) request.isUnconfirmed = true
  }

  /** The session's stream has expired. Reopening the session sends the requests that are still pending again. */
  streamLost(session: string): void {
    for (const request of this.#requests.values()) request.isUnconfirmed ||= request.session === session
  }

  /** To be called when the bridge has resent the pending requests of this session. */
  cancelUnconfirmed(session: string): void {
    for (const request of [...this.#requests.values()]) {
      if (request.isUnconfirmed && request.session === session) this.#cancel(request)
    }
  }

  /** After a reconnect: cancels the requests that the bridge does not list and that reopening a session cannot confirm. */
  cancelOrphans(openIds: readonly unknown[], willReopen: (session: string) => boolean): void {
    for (const request of [...this.#requests.values()]) {
      const { id, session, isUnconfirmed } = request
      const mayArriveAgain = openIds.includes(id) || (session !== undefined && willReopen(session))
      if (isUnconfirmed && !mayArriveAgain) this.#cancel(request)
    }
  }

  #cancel({ id, response, isCancelled }: AgentRequest): void {
    this.#requests.delete(keyOf(id))
    if (response) return
    this.#obsolete.add(keyOf(id))
    if (!isCancelled) this.#deliver(notification('$/cancel_request', { requestId: id }))
  }
}
