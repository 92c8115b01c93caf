import { errorResponse, keyOf, type Message, sessionOf } from '../messages.ts'

/** A request of the client that has no answer yet. */
export interface UnansweredRequest {
  readonly id: unknown
  readonly method: unknown
  readonly params: unknown
  readonly session: string | undefined
  /** Takes the answer in place of the user: the client has asked this for itself. */
  readonly onAnswer: ((answer: Message) => void) | undefined
  /**
   * - *Sent*: the bridge may not have it yet.
   * - *Accepted*: the answer comes on a stream of the connection.
   * - *Adrift*: a prompt whose connection is lost. The bridge may still have it, and then sends the answer to the next connection.
   */
  state: 'sent' | 'accepted' | 'adrift'
}

/** Why a request that the bridge had accepted gets an error from the client. */
export type LossCode = 'gone' | 'session_expired' | 'connection_lost'

const LOSS_MESSAGES: Record<LossCode, string> = {
  gone: 'the session has ended',
  session_expired: 'the session has expired',
  connection_lost:
    'the connection was lost before the response arrived. The agent may have processed the request',
}

export class UnansweredRequests {
  readonly #requests = new Map<string, UnansweredRequest>()
  readonly #deliver: (answer: Message) => void

  /** `deliver` gets the errors for requests that will have no other answer. */
  constructor(deliver: (answer: Message) => void) {
    this.#deliver = deliver
  }

  add(message: Message, onAnswer?: (answer: Message) => void): UnansweredRequest {
    const { id, method, params } = message
    // A prompt may be large, and is not needed again.
    const kept = method === 'session/prompt' ? undefined : params
    const session = sessionOf(message)
    const request: UnansweredRequest = { id, method, params: kept, session, onAnswer, state: 'sent' }
    this.#requests.set(keyOf(id), request)
    return request
  }

  /** The session of the request that a `$/cancel_request` is about. */
  sessionOfCancelled({ params }: Message): string | undefined {
    const { requestId } = (params ?? {}) as { requestId?: unknown }
    return this.#requests.get(keyOf(requestId))?.session
  }

  /** The user has asked for the history of the session, and it may still come. */
  isLoading(session: string): boolean {
    return this.#of(session).some(({ method, onAnswer }) => method === 'session/load' && !onAnswer)
  }

  hasAny(session: string): boolean {
    return this.#of(session).length > 0
  }

  /** Returns the request that has this answer, unless it was answered before. */
  take(id: unknown): UnansweredRequest | undefined {
    const key = keyOf(id)
    const request = this.#requests.get(key)
    this.#requests.delete(key)
    return request
  }

  /** Answers a request, unless it was answered before. */
  settle(request: UnansweredRequest, answer: Message): void {
    if (this.#requests.get(keyOf(request.id)) !== request) return
    this.#requests.delete(keyOf(request.id))
    if (request.onAnswer) request.onAnswer(answer)
    else this.#deliver(answer)
  }

  fail(request: UnansweredRequest, code: LossCode): void {
    const { id, session } = request
    const data = { code, ...(session !== undefined && { sessionId: session }) }
    this.settle(request, errorResponse(id, LOSS_MESSAGES[code], data))
  }

  /** The session is over: the requests that the bridge had accepted get an error. */
  failSession(session: string, code: LossCode): void {
    // A request that the bridge does not have yet stays open: when it arrives, the bridge begins the session anew.
    for (const request of this.#of(session)) if (request.state !== 'sent') this.fail(request, code)
  }

  /** The answers to accepted requests are lost, of one session or of all. Prompts are adrift from now on. */
  lose(session?: string): void {
    const concerned = session === undefined ? [...this.#requests.values()] : this.#of(session)
    for (const request of concerned) {
      if (request.state !== 'accepted') continue
      if (request.method === 'session/prompt') request.state = 'adrift'
      else this.fail(request, 'connection_lost')
    }
  }

  /** To be called with the params of each `_resumable_bus/turn`: they may name prompts that the bridge still has. */
  found(params: unknown): void {
    const { prompts } = (params ?? {}) as { prompts?: unknown }
    for (const id of Array.isArray(prompts) ? prompts : []) {
      const request = this.#requests.get(keyOf(id))
      if (request) request.state = 'accepted'
    }
  }

  /** The bridge does not have the prompts of the session that are still adrift. */
  failAdrift(session: string): void {
    for (const request of this.#of(session)) {
      if (request.state === 'adrift') this.fail(request, 'connection_lost')
    }
  }

  #of(session: string): UnansweredRequest[] {
    return [...this.#requests.values()].filter((request) => request.session === session)
  }
}
