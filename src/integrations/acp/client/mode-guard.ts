/*
 * Refuses the prompts that would run in another mode than a user chose, as after the restart of an agent that stores no mode.
 * It never restores the mode: a device that has slept would override what another one has chosen since.
 */

import {
  errorResponse,
  type Fields,
  fieldsOf,
  listOf,
  type Message,
  sessionInResult,
  sessionOf,
} from '../messages.ts'
import { modeOptionId, modesIn, modeUpdates } from '../mode.ts'
import { ruleOf, updateIn, updateNotification } from '../protocol.ts'
import type { Cancellations } from './cancellations.ts'
import type { PendingRequest, PendingRequests } from './pending-requests.ts'
import type { OpenSessions } from './sessions.ts'

interface GuardParts {
  readonly cancellations: Cancellations
  readonly requests: PendingRequests
  readonly sessions: OpenSessions
}

export class ModeGuard {
  readonly #deliver: (message: Message) => void
  readonly #parts: GuardParts
  /** The requests that were written before the user learned of a lost mode, with that mode. */
  readonly #expected = new WeakMap<PendingRequest, string | undefined>()

  constructor(deliver: (message: Message) => void, parts: GuardParts) {
    this.#deliver = deliver
    this.#parts = parts
  }

  observeNotification(message: Message): void {
    const { requests, sessions } = this.#parts
    const update = updateIn(message)
    if (update?.sessionUpdate !== 'current_mode_update' && update?.sessionUpdate !== 'config_option_update')
      return
    const session = sessionOf(message)
    if (session === undefined) return
    if (requests.of(session).some(opensSession)) sessions.modeOf(session).read(update)
    else if (sessions.has(session)) this.#updated(session, update)
  }

  /** Takes each successful response, including those to the client's own requests. */
  observeResult(request: PendingRequest, response: Message): void {
    const { requests, sessions } = this.#parts
    const session = sessionInResult(response) ?? request.session
    if (session === undefined || !sessions.has(session)) return
    const result = fieldsOf(response.result)
    const mode = sessions.modeOf(session)
    if (session !== request.session) mode.created(result)
    else if (opensSession(request)) mode.opened(result)
    else if (setsOption(request)) this.#updated(session, result)
    else return
    const requested = this.#modeRequestedBy(request, session)
    // The agent or the bridge may ignore the `configOptions` of a request that opens a session.
    if (requested === undefined || (!setsOption(request) && requested !== mode.actual)) return
    mode.set(modesIn(result)[0] ?? requested)
    sessions.configured(session, mode.settings)
    // A refusal has reported the previous mode after the user picked this one.
    if (this.#expected.has(request)) this.#report(session)
    for (const prompt of requests.promptsOf(session)) this.#expected.delete(prompt)
  }

  /** The user has chosen a mode even if the request for it was lost, and a prompt may be waiting behind that. */
  observeLoss(request: PendingRequest): void {
    const { sessions } = this.#parts
    const { session } = request
    if (session === undefined || !sessions.has(session) || !setsOption(request)) return
    const requested = this.#modeRequestedBy(request, session)
    if (requested === undefined) return
    const mode = sessions.modeOf(session)
    mode.choose(requested)
    // The agent may have applied it, and need not report its mode when the session reopens.
    if (request.state === 'accepted') mode.actual = undefined
  }

  /** Whether this is a prompt that must pass `admit` once its session has been opened again. */
  #guards({ method, session }: PendingRequest): boolean {
    const { sessions } = this.#parts
    return (
      method === 'session/prompt' &&
      session !== undefined &&
      sessions.has(session) &&
      sessions.modeOf(session).isChosen
    )
  }

  /** Whether this is a prompt that may have to be refused. */
  isInDoubt(request: PendingRequest): boolean {
    if (!this.#guards(request)) return false
    const { sessions } = this.#parts
    const session = request.session as string
    return sessions.modeOf(session).isLost || this.#expected.has(request) || !sessions.isInUse(session)
  }

  /** For a prompt that is in doubt: an earlier request whose response decides the mode. */
  blockerOf(prompt: PendingRequest): PendingRequest | undefined {
    const session = prompt.session as string
    const pending = this.#parts.requests.of(session)
    return pending
      .slice(0, pending.indexOf(prompt))
      .find((earlier) => opensSession(earlier) || this.#modeRequestedBy(earlier, session) !== undefined)
  }

  /** For a prompt that is in doubt and has no blocker. Returns false if it has failed the prompt. */
  admit(prompt: PendingRequest): boolean {
    const { requests, sessions } = this.#parts
    const sessionId = prompt.session as string
    const mode = sessions.modeOf(sessionId)
    if (mode.isLost) {
      for (const request of requests.of(sessionId)) this.#expected.set(request, mode.known)
      mode.accept()
      // Not earlier: a page may be about to set the mode that it shows again.
      this.#report(sessionId)
    }
    const expected = this.#expected.get(prompt)
    if (expected === undefined || expected === mode.actual) return true
    const message =
      `the session was reopened in mode "${mode.actual}" instead of "${expected}", so the prompt did not run. ` +
      `Set the mode again, or repeat the prompt to run it in "${mode.actual}"`
    requests.settle(prompt, errorResponse(prompt.id, message, { code: 'reopen_failed', sessionId }))
    return false
  }

  #updated(session: string, fields: Fields): void {
    const { cancellations, requests, sessions } = this.#parts
    const mode = sessions.modeOf(session)
    mode.updated(fields, cancellations.hasTurn(session) || requests.promptsOf(session).length > 0)
    sessions.configured(session, mode.settings)
  }

  #report(session: string): void {
    for (const update of modeUpdates(this.#parts.sessions.modeOf(session).settings)) {
      this.#deliver(updateNotification(session, update))
    }
  }

  /** The mode that a request of the user sets. */
  #modeRequestedBy({ method, params, onResponse }: PendingRequest, session: string): string | undefined {
    const fields = fieldsOf(params)
    const id = modeOptionId(this.#parts.sessions.modeOf(session).settings)
    const option = [fields, ...listOf(fields.configOptions)].find(({ configId }) => configId === id)
    const mode = method === 'session/set_mode' ? fields.modeId : option?.value
    return typeof mode === 'string' && !onResponse ? mode : undefined
  }
}

function opensSession(request: PendingRequest): boolean {
  return ruleOf(request).effect === 'open'
}

function setsOption({ method }: PendingRequest): boolean {
  return method === 'session/set_mode' || method === 'session/set_config_option'
}
