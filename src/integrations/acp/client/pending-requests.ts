import { Changes } from '../../../util/changes.ts'
import { errorResponse, fieldsOf, keyOf, type Message, sessionOf } from '../messages.ts'
import { ruleOf } from '../protocol.ts'

/** A request of the client that has no response yet. */
export interface PendingRequest {
  readonly id: unknown
  readonly method: unknown
  readonly params: unknown
  readonly session: string | undefined
  /** Set for the client's own requests, whose responses the user does not see. */
  readonly onResponse: ((response: Message) => void) | undefined
  /**
   * - `sending`: the bridge may not have it yet.
   * - `accepted`: the response will arrive on the current connection.
   * - `detached`: a prompt whose connection was lost. If the bridge still has it, it responds on the next connection.
   */
  state: 'sending' | 'accepted' | 'detached'
  /** The stream for its response was lost during the current attempt to send it. */
  lostStream?: boolean
  /** Set only if a later request waits for this one. */
  settled?: Changes
}

/** The `data.code` of an error response that the client creates because no other response will arrive. */
type FailureCode = 'gone' | 'session_expired' | 'connection_lost'

const FAILURE_MESSAGES: Record<FailureCode, string> = {
  gone: 'the conversation is no longer open',
  session_expired: 'the agent no longer has this conversation',
  connection_lost:
    'the connection was lost before the response arrived. The agent may have processed the request',
}

export class PendingRequests {
  readonly #requests = new Map<string, PendingRequest>()
  readonly #deliver: (response: Message) => void
  readonly #onLost: (request: PendingRequest) => void

  /** `deliver` gets the error responses that the client creates for the user, and `onLost` each request whose outcome is unknown. */
  constructor(deliver: (response: Message) => void, onLost: (request: PendingRequest) => void) {
    this.#onLost = onLost
    this.#deliver = deliver
  }

  add(message: Message, onResponse?: (response: Message) => void): PendingRequest {
    const { id, method } = message
    // A prompt may be large, and is not needed again.
    const params = isPrompt(message) ? undefined : message.params
    const session = sessionOf(message)
    const request: PendingRequest = { id, method, params, session, onResponse, state: 'sending' }
    this.#requests.set(keyOf(id), request)
    return request
  }

  get all(): PendingRequest[] {
    return [...this.#requests.values()]
  }

  has(request: PendingRequest): boolean {
    return this.#requests.get(keyOf(request.id)) === request
  }

  /** A request of the user has yet to reach the bridge. */
  get hasUnsent(): boolean {
    return this.all.some(({ state, onResponse }) => state === 'sending' && !onResponse)
  }

  get isOpeningSession(): boolean {
    return this.all.some((request) => ruleOf(request).effect === 'open')
  }

  of(session: string): PendingRequest[] {
    return this.all.filter((request) => request.session === session)
  }

  promptsOf(session: string): PendingRequest[] {
    return this.of(session).filter(isPrompt)
  }

  /** Whether a request to close, delete or archive the session is pending. */
  isClosing(session: string): boolean {
    return this.of(session).some(endsSession)
  }

  /**
   * Resolves when a new request may be sent. Undefined if it need not wait. Agents respond in any order, so a request that ends a
   * session must overlap neither with a later request nor with an earlier one that opens it.
   */
  whenUnblocked(next: Message): Promise<void> | undefined {
    const session = sessionOf(next)
    const blocks = (earlier: PendingRequest) =>
      endsSession(earlier) || (endsSession(next) && ruleOf(earlier).effect === 'open')
    const blocker = session === undefined ? undefined : this.of(session).filter(blocks).at(-1)
    return blocker && this.whenSettled(blocker)
  }

  whenSettled(request: PendingRequest): Promise<void> {
    request.settled ??= new Changes()
    return request.settled.next()
  }

  /** The request that a `$/cancel_request` names. */
  cancelledBy({ params }: Message): PendingRequest | undefined {
    return this.#requests.get(keyOf(fieldsOf(params).requestId))
  }

  /** Removes and returns the request with this ID, if it is still pending. */
  take(id: unknown): PendingRequest | undefined {
    const key = keyOf(id)
    const request = this.#requests.get(key)
    this.#requests.delete(key)
    request?.settled?.tell()
    return request
  }

  /** Responds to a request, if it is still pending. */
  settle(request: PendingRequest, response: Message): void {
    if (!this.has(request)) return
    this.take(request.id)
    if (request.onResponse) request.onResponse(response)
    else this.#deliver(response)
  }

  fail(request: PendingRequest, code: FailureCode): void {
    const { id, session } = request
    if (code === 'connection_lost') this.#onLost(request)
    const data = { code, ...(session !== undefined && { sessionId: session }) }
    this.settle(request, errorResponse(id, FAILURE_MESSAGES[code], data))
  }

  /** Spares the requests that the bridge does not have yet: their responses will use a new stream. */
  failSession(session: string, code: FailureCode): void {
    for (const request of this.of(session)) if (request.state !== 'sending') this.fail(request, code)
  }

  /** Fails the accepted requests of one session, or of all. Prompts become detached instead. */
  responsesLost(session?: string): void {
    for (const request of session === undefined ? this.all : this.of(session)) {
      if (request.state === 'sending') request.lostStream = true
      if (request.state !== 'accepted') continue
      if (isPrompt(request) && request.session !== undefined) request.state = 'detached'
      else this.fail(request, 'connection_lost')
    }
  }

  /** To be called with the `prompts` of each `_resumable_bus/turn`: the IDs of this client's prompts that the bridge still has. */
  reattach(ids: unknown): void {
    for (const id of Array.isArray(ids) ? ids : []) {
      const request = this.#requests.get(keyOf(id))
      if (request) request.state = 'accepted'
    }
  }

  /** Fails the detached prompts of the matching sessions. */
  failDetached(matches: (session: string) => boolean): void {
    for (const request of this.all) {
      if (request.state === 'detached' && matches(request.session as string)) {
        this.fail(request, 'connection_lost')
      }
    }
  }
}

function isPrompt({ method }: Pick<Message, 'method'>): boolean {
  return method === 'session/prompt'
}

function endsSession(request: Pick<Message, 'method'>): boolean {
  return ruleOf(request).effect === 'end'
}
