/*
 * Asks the agent to open a session again after the bridge has forgotten it. Meanwhile, messages about the session wait, and its
 * history is not delivered. Then the user is notified:
 *
 * | Outcome | Notification | `stream.sessions` |
 * |---|---|---|
 * | The session is open | `state_resync_required`, reason `session_reopened` | keeps it |
 * | Another agent is using it | `state_resync_required`, reason `session_moved` | keeps it |
 * | It may be possible later | `state_resync_required`, reason `reopen_failed` | keeps it |
 * | It needs a login after a logout | the same, and then `session_expired` | keeps it |
 * | The agent no longer has it | `session_expired` | drops it |
 */

import { RetryPolicy } from '../../../client/internal.ts'
import { createError } from '../../../util/errors.ts'
import { type Message, ownNotification } from '../messages.ts'
import { withTerms } from '../terms.ts'
import { SESSION_EXPIRED } from '../wire.ts'
import type { IncomingRequests } from './agent-requests.ts'
import type { AgentSetup } from './agent-setup.ts'
import type { Connector } from './connector.ts'
import type { ClientContext } from './context.ts'
import { isInUse, isRetryable, isSessionGone, requiresAuthentication } from './open-errors.ts'
import type { PendingRequests } from './pending-requests.ts'
import type { OpenSessions } from './sessions.ts'
import { closeStreamIfUnused } from './unused-stream.ts'

/** The user's messages wait during the retries, so both their number and their duration are limited. */
const MAX_RETRIES = 5
const GIVE_UP_MS = 30_000

interface ReopenerParts {
  readonly connector: Connector
  readonly requests: PendingRequests
  readonly agentRequests: IncomingRequests
  readonly sessions: OpenSessions
  readonly setup: AgentSetup
}

type Outcome =
  | { readonly reason: 'session_reopened' | typeof SESSION_EXPIRED }
  | { readonly reason: 'reopen_failed' | 'session_moved'; readonly error?: unknown }

interface Reopening {
  readonly done: Promise<void>
  readonly retries: RetryPolicy
}

export class Reopener {
  readonly #context: ClientContext
  readonly #parts: ReopenerParts
  readonly #reopenings = new Map<string, Reopening>()

  constructor(context: ClientContext, parts: ReopenerParts) {
    this.#context = context
    this.#parts = parts
  }

  /** Resolves when the attempt to reopen the session is over. Undefined if messages about it need not wait. */
  whenReopened(session: string | undefined): Promise<void> | undefined {
    const reopening = session === undefined ? undefined : this.#reopenings.get(session)
    return reopening?.done ?? this.#parts.setup.restoring
  }

  /** Replaces an earlier attempt for the same session. */
  reopen(session: string, isSameAgent: boolean): void {
    const { settings } = this.#context
    const maxRetries = Math.min(settings.maxRetries, MAX_RETRIES)
    const retries = new RetryPolicy({ ...settings, maxRetries, giveUpMs: GIVE_UP_MS })
    const done = this.#open(session, isSameAgent, retries).then((outcome) => {
      if (!this.#isCurrent(session, retries)) return
      this.#reopenings.delete(session)
      if (outcome) this.#report(session, outcome)
    })
    settings.recovery.track(done)
    this.#reopenings.get(session)?.retries.retryNow()
    this.#reopenings.set(session, { done, retries })
  }

  #isCurrent(session: string, retries: RetryPolicy): boolean {
    return this.#reopenings.get(session)?.retries === retries
  }

  /** Resolves with undefined if another attempt takes over, as after the loss of this connection. */
  async #open(session: string, isSameAgent: boolean, retries: RetryPolicy): Promise<Outcome | undefined> {
    const { connector, sessions } = this.#parts
    const { signal } = this.#context
    const { connection, reopenMethod } = connector
    // The bridge can open a live session even if the agent cannot.
    const method = reopenMethod ?? (isSameAgent ? connector.version.historyRequest.method : undefined)
    const params = sessions.paramsOf(session)
    if (!method) return { reason: SESSION_EXPIRED }
    // Only the user can load a session of the previous page, since its parameters are not saved.
    if (!params) return { reason: sessions.isListed(session) ? 'reopen_failed' : SESSION_EXPIRED }
    const request = { ...(reopenMethod ? params : withTerms(params, { liveOnly: true })), sessionId: session }
    for (;;) {
      const response = await this.#request(method, request)
      if (!response) return undefined
      if ('result' in response) {
        if (method === 'session/resume') await this.#replayBeforePrompt(session, params)
        return connection?.isLost ? undefined : { reason: 'session_reopened' }
      }
      const { error } = response
      if (isSessionGone(error, method, reopenMethod !== undefined)) return { reason: SESSION_EXPIRED }
      const failure = {
        error: createError('reopen_failed', 'the session was not reopened', { cause: error }),
      }
      const mayRetry = isRetryable(error) && (await retries.wait(failure, signal))
      if (!mayRetry) return { reason: isInUse(error) ? 'session_moved' : 'reopen_failed', error }
      if (signal.aborted || connection?.isLost || !this.#isCurrent(session, retries)) return undefined
    }
  }

  /**
   * The bridge cannot ask an agent for the history during a turn. So before a waiting prompt starts one, the bridge needs to have the
   * history that the user is about to request.
   */
  async #replayBeforePrompt(sessionId: string, params: object): Promise<void> {
    const { connector, requests } = this.#parts
    const isPromptWaiting = requests.promptsOf(sessionId).some(({ state }) => state === 'sending')
    if (!isPromptWaiting || !connector.agentCanReplay) return
    const { historyRequest } = connector.version
    await this.#request(historyRequest.method, { ...params, ...historyRequest.params, sessionId })
  }

  async #request(method: string, params: object): Promise<Message | undefined> {
    const { setup } = this.#parts
    while (setup.restoring) await setup.restoring
    // Only `session/load` requires the list, so a forked session may have none.
    const defaults = method === 'session/load' && { mcpServers: [] }
    return setup.request(method, { ...defaults, ...params }, MAX_RETRIES)
  }

  #report(sessionId: string, outcome: Outcome): void {
    const { requests, agentRequests, sessions, setup } = this.#parts
    const { deliver } = this.#context
    agentRequests.cancelUnconfirmed(sessionId)
    if (outcome.reason === SESSION_EXPIRED) {
      sessions.forget(sessionId)
      deliver(ownNotification(SESSION_EXPIRED, { sessionId }))
      requests.failSession(sessionId, SESSION_EXPIRED)
    } else {
      sessions.setInUse(sessionId, outcome.reason === 'session_reopened')
      deliver(ownNotification('state_resync_required', { sessionId, ...outcome }))
      // A logout ends the conversation on this page. The session stays listed, since the agent may open it after a login.
      if (setup.isLoggedOut && 'error' in outcome && requiresAuthentication(outcome.error)) {
        deliver(ownNotification(SESSION_EXPIRED, { sessionId }))
      }
      // By now the bridge has listed the prompts that it still has.
      requests.failDetached((session) => session === sessionId)
    }
    closeStreamIfUnused(sessionId, this.#parts)
  }
}
