import { type Message, ownNotification } from '../messages.ts'
import { SESSION_EXPIRED } from '../wire.ts'
import type { AskedQuestions } from './questions.ts'
import type { UnansweredRequests } from './requests.ts'

const RPC_AUTHENTICATION_REQUIRED = -32_000

export interface ClientSessionsHost {
  readonly requests: UnansweredRequests
  readonly questions: AskedQuestions
  /** Sends a request to the agent that the user does not see. Resolves with the answer, or undefined if there will be none. */
  ask(method: string, params: object): Promise<Message | undefined>
  deliver(message: Message): void
  /** The next page is not to load the session. */
  forget(session: string): void
}

/** The parameters that a session was opened with. The agent needs them to open it again. */
interface SessionParams {
  readonly cwd?: unknown
  readonly mcpServers?: unknown
}

/**
 * The sessions that a client has opened. When the bridge has forgotten one, the client asks the agent to open it again. Meanwhile the
 * session is *reopening*: requests about it wait, and its history is not passed on, since the user has it. Then the user is told to load
 * the session, because something may be missing.
 */
export class ClientSessions {
  readonly #host: ClientSessionsHost
  readonly #opened = new Map<string, SessionParams>()
  readonly #reopenings = new Map<string, Promise<void>>()
  /** Sessions whose user knows that a message was too large. */
  readonly #toldOfTooLarge = new Set<string>()
  /** The parameters of the last `authenticate`. An agent that was started anew may want them again. */
  #credentials: object | undefined
  /** Settles when the agent of this connection has answered them. */
  #authentication: Promise<Message | undefined> | undefined
  /** The method that opens a session which the agent has kept. Undefined if it keeps none. */
  #reopensWith: string | undefined

  constructor(host: ClientSessionsHost) {
    this.#host = host
  }

  /** To be called with the result of `initialize`. */
  agentIs(result: unknown): void {
    const { agentCapabilities, capabilities } = (result ?? {}) as {
      agentCapabilities?: { loadSession?: unknown; sessionCapabilities?: { resume?: unknown } | null } | null
      /** Of protocol version 2, where every agent with sessions can resume them. */
      capabilities?: { session?: unknown } | null
    }
    const canResume = agentCapabilities?.sessionCapabilities?.resume || capabilities?.session
    // `session/resume` does not bring the history.
    if (canResume) this.#reopensWith = 'session/resume'
    else this.#reopensWith = agentCapabilities?.loadSession === true ? 'session/load' : undefined
  }

  authenticated(params: unknown): void {
    this.#credentials = (params ?? {}) as object
  }

  opened(session: string, params: unknown): void {
    this.#opened.set(session, (params ?? {}) as SessionParams)
  }

  isOpen(session: string): boolean {
    return this.#opened.has(session)
  }

  closed(session: string): void {
    this.#opened.delete(session)
    this.#toldOfTooLarge.delete(session)
  }

  /** Resolves when the session is open again, or cannot be opened. Undefined if it is not reopening. */
  whenReopened(session: string | undefined): Promise<void> | undefined {
    return session === undefined ? undefined : this.#reopenings.get(session)
  }

  /** The bridge has forgotten all sessions. */
  reopenAll(): void {
    this.#authentication = undefined
    for (const session of this.#opened.keys()) this.reopen(session)
  }

  reopen(session: string): void {
    const reopening = this.#askAgain(session).then((answer) => {
      // Another connection has begun to open it, too.
      if (this.#reopenings.get(session) !== reopening) return
      this.#reopenings.delete(session)
      // This connection was lost, and the next one opens the session.
      if (answer) this.#reopened(session, 'result' in answer)
    })
    this.#reopenings.set(session, reopening)
  }

  /**
   * Whether the user is to hear that messages are missing. Users load the session when they hear it, and a message that is too large
   * comes again with the history: to announce it each time would make them load the session for ever.
   */
  isNewLoss(session: string, params: unknown): boolean {
    if ((params as { reason?: unknown } | null)?.reason !== 'too_large') return true
    const isRepeat = this.#toldOfTooLarge.has(session) && this.#host.requests.isLoading(session)
    this.#toldOfTooLarge.add(session)
    return !isRepeat
  }

  async #askAgain(session: string): Promise<Message | undefined> {
    const params = this.#opened.get(session)
    if (!params || !this.#reopensWith) return { error: 'the agent has not kept it' }
    const { cwd, mcpServers } = params
    const open = { method: this.#reopensWith, params: { sessionId: session, cwd, mcpServers } }
    const answer = await this.#host.ask(open.method, open.params)
    if (!this.#credentials || !wantsAuthentication(answer)) return answer
    // Not before it is wanted, since a user may have to take part.
    this.#authentication ??= this.#host.ask('authenticate', this.#credentials)
    // Undefined: the connection is lost, and the next one opens the session.
    if (!(await this.#authentication)) return undefined
    return this.#host.ask(open.method, open.params)
  }

  #reopened(session: string, isOpen: boolean): void {
    const { requests, questions, deliver, forget } = this.#host
    questions.withdrawLost(session)
    if (isOpen) {
      deliver(ownNotification('state_resync_required', { sessionId: session, reason: 'session_reopened' }))
      // The bridge has said by now which prompts it still has.
      requests.failAdrift(session)
    } else {
      this.#opened.delete(session)
      forget(session)
      deliver(ownNotification(SESSION_EXPIRED, { sessionId: session }))
      requests.failSession(session, SESSION_EXPIRED)
    }
  }
}

/** The request may succeed when the user has logged in. */
export function wantsAuthentication(answer: Message | undefined): boolean {
  return (answer?.error as { code?: unknown } | undefined)?.code === RPC_AUTHENTICATION_REQUIRED
}
