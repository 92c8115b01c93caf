/*
 * An agent goes on working while an outage delays a `session/cancel`. The client neither approves nor carries out what it asks for
 * in that turn, since the user would have stopped it first.
 *
 * - In version 1, a pending prompt identifies the turn, so its requests are refused as soon as the cancel is sent.
 * - Any other turn is known only from reports, and a newer one may have replaced it unnoticed. The bridge then drops the cancel.
 *   Such requests are therefore withheld until the bridge has had time to say so.
 */

import { Changes } from '../../../util/changes.ts'
import { after } from '../../../util/timer.ts'
import { cancelledResponse, fieldsOf, keyOf, type Message, OWN_METHODS, sessionOf } from '../messages.ts'
import type { IncomingRequests } from './agent-requests.ts'
import { type Cancellations, turnReportIn } from './cancellations.ts'
import type { Connector } from './connector.ts'
import type { ClientContext } from './context.ts'
import type { PendingRequest, PendingRequests } from './pending-requests.ts'
import type { Reopener } from './reopener.ts'
import type { Connection } from './transport.ts'

export const PERMISSION = 'session/request_permission'

/** The agent's requests that lead to a change. */
const ACTIONS: readonly unknown[] = [PERMISSION, 'fs/write_text_file', 'terminal/create']

/** How long a working connection gets to deliver `cancel_dropped`. The bridge does not confirm the other cancels. */
const DROP_NOTICE_MS = 2000

interface LateStopParts {
  readonly agentRequests: IncomingRequests
  readonly cancellations: Cancellations
  readonly connector: Connector
  readonly reopener: Reopener
  readonly requests: PendingRequests
}

interface Stop {
  readonly session: string
  /** Whether an outage may have delayed it. */
  readonly isLate: () => boolean
  /** The prompts that were pending when it was written. */
  readonly prompts: readonly PendingRequest[]
  /** Tells when it is sent or dropped. */
  readonly changes: Changes
  sentOn?: Connection | undefined
  /** Where the bridge last reported a turn. It then has the session open, so its response to a reopening is on the way. */
  reportedOn?: Connection | undefined
  isDropped?: boolean
}

export class LateStops {
  readonly #context: ClientContext
  readonly #parts: LateStopParts
  readonly #respond: (response: Message, session: string | undefined) => Promise<void>
  readonly #ofPrompts = new WeakMap<PendingRequest, Stop>()
  /** The Stops of reported turns, by session. */
  readonly #ofTurns = new Map<string, Stop>()
  /** Version 1: the sessions in which another client's turn is running. This client's prompt only waits there. */
  readonly #foreignTurns = new Set<string>()
  /** Version 2: the sessions whose agent has accepted a prompt, and has reported no state since. */
  readonly #startingTurns = new Set<string>()
  /** The agent's requests that the user does not have yet, by the key of their ID. */
  readonly #withheld = new Map<string, Message>()
  /** Defined during a write and the writes that have waited behind it. */
  #writes: { readonly isDelayed: () => boolean; readonly end: Changes } | undefined
  #stopWritesTimer = () => {}

  constructor(
    context: ClientContext,
    parts: LateStopParts,
    respond: (response: Message, session: string | undefined) => Promise<void>,
  ) {
    this.#context = context
    this.#parts = parts
    this.#respond = respond
  }

  /** Whether the user has stopped the session's turn, and an outage may have delayed that. */
  has(session: string | undefined): boolean {
    return (this.#ofPrompt(session) ?? this.#ofTurn(session)) !== undefined
  }

  // What the user writes

  /** A Stop may be waiting in the user's stream behind a write that an outage delays. */
  writeStarted(): void {
    this.#stopWritesTimer()
    this.#writes ??= { isDelayed: this.#context.settings.recovery.watch(), end: new Changes() }
  }

  writeEnded(): void {
    const end = (): void => {
      this.#writes?.end.tell()
      this.#writes = undefined
    }
    // A write that has been waiting arrives before any timer fires.
    if (this.#writes?.isDelayed()) this.#stopWritesTimer = after(0, end)
    else end()
  }

  /** Takes the session of a `session/cancel`. Returns a function to call whenever that has been sent. */
  observeStop(session: string): () => void {
    const { cancellations, connector, requests } = this.#parts
    const prompts = requests.promptsOf(session)
    const isLate = this.#writes?.isDelayed ?? this.#context.settings.recovery.watch()
    const stop: Stop = { session, isLate, prompts, changes: new Changes() }
    const { agentManagesTurns } = connector.version
    const isStarting = agentManagesTurns && (prompts.length > 0 || this.#startingTurns.has(session))
    if (isStarting || cancellations.hasTurn(session)) this.#ofTurns.set(session, stop)
    for (const prompt of agentManagesTurns ? [] : prompts) {
      if (prompt.state !== 'sending' && !this.#ofPrompts.has(prompt)) this.#ofPrompts.set(prompt, stop)
    }
    return () => {
      stop.sentOn = connector.connection
      stop.changes.tell()
    }
  }

  // What the agent sends

  /** Passes a request on to the user, or cancels it in their place. `session`: the top-level one. */
  receiveRequest(request: Message, session: string | undefined): void {
    const { agentRequests } = this.#parts
    const key = keyOf(request.id)
    this.#withheld.delete(key)
    const mayBeStopped = this.#writes?.isDelayed() || this.has(session) || this.has(sessionOf(request))
    if (mayBeStopped && ACTIONS.includes(request.method) && !agentRequests.has(request)) {
      this.#withheld.set(key, request)
      this.#withhold(request, session).catch(this.#context.end)
    } else agentRequests.receive(request, session)
  }

  /** Takes a `$/cancel_request`. The user hears of it only if they have the request. */
  receiveCancellation(message: Message): void {
    const wasWithheld = this.#withheld.delete(keyOf(fieldsOf(message.params).requestId))
    if (!wasWithheld) this.#parts.agentRequests.receiveCancellation(message)
  }

  observeResponse(request: PendingRequest, response: Message): void {
    const { cancellations, connector } = this.#parts
    const { method, session } = request
    if (method !== 'session/prompt' || session === undefined || !connector.version.agentManagesTurns) return
    const hasTurn = cancellations.hasTurn(session)
    if ('result' in response && !hasTurn) this.#startingTurns.add(session)
    // Either the user's next turn has begun, or there is none to stop.
    const isOver = 'result' in response ? !this.#ofTurns.get(session)?.prompts.includes(request) : !hasTurn
    if (isOver) this.#ofTurns.delete(session)
  }

  observeNotification(message: Message): void {
    const session = sessionOf(message)
    if (session === undefined) return
    const stop = this.#ofTurns.get(session)
    if (stop && message.method === `${OWN_METHODS}cancel_dropped`) {
      this.#ofTurns.delete(session)
      stop.isDropped = true
      stop.changes.tell()
    }
    const report = turnReportIn(message)
    if (!report) return
    if (stop) stop.reportedOn = this.#parts.connector.connection
    this.#startingTurns.delete(session)
    if (report.state === 'idle') {
      this.#foreignTurns.delete(session)
      this.#ofTurns.delete(session)
    } else if (!report.prompts) this.#foreignTurns.add(session)
  }

  async #withhold(request: Message, session: string | undefined): Promise<void> {
    const { agentRequests, connector } = this.#parts
    const { connection } = connector
    const sessions = [session, sessionOf(request)]
    if (this.#writes?.isDelayed() && !sessions.some((one) => this.has(one))) await this.#writes.end.next()
    const isRefused = await this.#isStopped(sessions)
    const key = keyOf(request.id)
    if (this.#withheld.get(key) !== request) return
    this.#withheld.delete(key)
    // The bridge sends it again if it is still pending.
    if (connection?.isLost) return
    if (isRefused) await this.#respond(cancelledResponse(request), session)
    else agentRequests.receive(request, session)
  }

  /** Waits for the cancel to be sent if it can, or the agent would react to a refusal by trying something else. */
  async #isStopped([session, subagent]: readonly (string | undefined)[]): Promise<boolean> {
    const ofPrompt = this.#ofPrompt(session)
    const stop = ofPrompt ?? this.#ofTurn(session) ?? this.#ofTurn(subagent)
    if (!stop) return false
    while (!stop.sentOn && !stop.isDropped && !this.#context.signal.aborted) {
      if ((await changesInTime(stop)) || stop.reportedOn === this.#parts.connector.connection) continue
      // The cancel waits until the session is reopened, for which the agent may need this response.
      if (this.#parts.reopener.whenReopened(stop.session)) return true
    }
    if (ofPrompt) return true
    await this.#awaitDropNotice(stop)
    // A cancel that arrived before its connection was lost is not sent again, so the bridge has not compared it with this turn.
    if (!stop.isDropped && !stop.sentOn?.isLost) return true
    if (this.#ofTurns.get(stop.session) === stop) this.#ofTurns.delete(stop.session)
    return false
  }

  async #awaitDropNotice(stop: Stop): Promise<void> {
    const { settings, signal } = this.#context
    while (!stop.isDropped && !signal.aborted) {
      const wasInterrupted = settings.recovery.watch()
      if (!(await changesInTime(stop)) && !wasInterrupted()) return
    }
  }

  #ofPrompt(session: string | undefined): Stop | undefined {
    if (session === undefined || this.#foreignTurns.has(session)) return undefined
    const running = this.#parts.requests.promptsOf(session).filter(({ state }) => state === 'accepted')
    return running.map((prompt) => this.#ofPrompts.get(prompt)).find((stop) => stop?.isLate())
  }

  #ofTurn(session: string | undefined): Stop | undefined {
    const stop = session === undefined ? undefined : this.#ofTurns.get(session)
    return stop?.isLate() ? stop : undefined
  }
}

function changesInTime(stop: Stop): Promise<boolean> {
  return new Promise((resolve) => {
    after(DROP_NOTICE_MS, () => resolve(false))
    void stop.changes.next().then(() => resolve(true))
  })
}
