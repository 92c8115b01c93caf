import { type Fields, fieldsOf, type Message, ownNotification } from '../messages.ts'
import { SESSION_PARAMS } from '../protocol.ts'
import { SESSION_EXPIRED } from '../wire.ts'
import type { AgentSetup } from './agent-setup.ts'
import type { AskedQuestions } from './questions.ts'
import type { UnansweredRequests } from './requests.ts'

export interface ClientSessionsHost {
  readonly requests: UnansweredRequests
  readonly questions: AskedQuestions
  readonly setup: AgentSetup
  deliver(message: Message): void
  /** The next page is not to load the session. */
  forget(session: string): void
}

/**
 * The sessions that a client has opened. When the bridge has forgotten one, the client asks the agent to open it again. Meanwhile the
 * session is *reopening*: requests about it wait, and its history is not passed on, since the user has it. Then the user is told to load
 * the session, because something may be missing.
 */
export class ClientSessions {
  readonly #host: ClientSessionsHost
  /** The parameters with which to reopen each session. */
  readonly #opened = new Map<string, Fields>()
  readonly #reopenings = new Map<string, Promise<void>>()
  /** Sessions whose user knows that a message was too large. */
  readonly #toldOfTooLarge = new Set<string>()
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

  opened(session: string, params: unknown): void {
    const kept = Object.entries(this.#opened.get(session) ?? {}).filter(
      ([name]) => SESSION_PARAMS[name] === 'sticky',
    )
    const given = Object.entries(fieldsOf(params)).filter(
      ([name, value]) => SESSION_PARAMS[name] !== 'once' && value !== undefined,
    )
    this.#opened.set(session, Object.fromEntries([...kept, ...given]))
  }

  /** Keeps the `configOptions` parameter up to date from a result or an update, so that reopening does not undo later changes. */
  configured(session: string | undefined, { configOptions: current }: Fields): void {
    if (session === undefined || !Array.isArray(current)) return
    const params = this.#opened.get(session)
    if (!Array.isArray(params?.configOptions)) return
    const values = new Map(
      current.map(fieldsOf).map((option) => [option.configId ?? option.id, option.currentValue]),
    )
    const configOptions = params.configOptions
      .map(fieldsOf)
      .map((option) => ({ ...option, value: values.get(option.configId) ?? option.value }))
    this.#opened.set(session, { ...params, configOptions })
  }

  isOpen(session: string): boolean {
    return this.#opened.has(session)
  }

  closed(session: string): void {
    this.#opened.delete(session)
    this.#toldOfTooLarge.delete(session)
  }

  /** Resolves when the session is open again, or cannot be opened. Undefined if calls about it need not wait. */
  whenReopened(session: string | undefined): Promise<void> | undefined {
    return (session === undefined ? undefined : this.#reopenings.get(session)) ?? this.#host.setup.restoring
  }

  /** The bridge has forgotten all sessions. */
  reopenAll(): void {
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
    if (!params || !this.#reopensWith) return { error: 'the agent did not retain the session' }
    const { setup } = this.#host
    while (setup.restoring) await setup.restoring
    // Only `session/load` requires the list, so a forked session may have none.
    const defaults = this.#reopensWith === 'session/load' && { mcpServers: [] }
    return setup.ask(this.#reopensWith, { ...defaults, ...params, sessionId: session })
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
