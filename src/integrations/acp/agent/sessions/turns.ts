/* The work in one session. In version 2 the agent reports it; in version 1 the bridge derives it from prompts and their responses. */

import { randomHex } from '../../../../util/random.ts'
import { after } from '../../../../util/timer.ts'
import {
  cancelledResponse,
  type Fields,
  fieldsOf,
  listOf,
  type Message,
  ownNotification,
} from '../../messages.ts'
import { updateNotification } from '../../protocol.ts'
import type { ProtocolVersion } from '../../versions.ts'
import type { ClientConnection } from '../client-connection.ts'
import type { ClientRequest } from '../requests/client-request.ts'
import { PromptEcho } from './prompt-echo.ts'

/** How long a version 2 agent may take to report work for a prompt that it has accepted. A retried prompt starts none. */
const MAX_START_MS = 10_000

/** The session, as its turns see it. */
interface TurnsHost {
  readonly id: string
  /** Sends a notification to the live clients. */
  broadcast(message: Message, except?: ClientConnection): void
  /** Retains and broadcasts an update that the agent does not send itself. */
  announce(update: Fields, except?: ClientConnection): void
  /** The agent has accepted a prompt, but has not reported any work in time. */
  onStartMissed(): void
  /** Retains how the last turn ended beyond the end of the session. `undefined` while one is running. */
  saveOutcome(outcome: Fields | undefined): void
}

export interface Turns {
  /** The prompts that the agent has not responded to. */
  readonly prompts: ReadonlySet<ClientRequest>
  /** There is work that `session/cancel` would stop. */
  readonly isRunning: boolean
  /** That work has started, and the agent does not report that it needs its user. */
  readonly isProgressing: boolean
  /** The agent reports that it needs its user. */
  readonly requiresAction: boolean
  /** A tool has run, and the agent would not report a job that it has left running. */
  readonly mayHaveJobs: boolean
  /** The work that continues outside of turns. */
  readonly background: readonly Fields[]
  /** The client that sent the running prompt, and displays it by itself. */
  readonly prompter: ClientConnection | undefined
  /** Returns a function that tells whether the work that is running now still is, rather than a later turn. */
  watchRunning(): () => boolean
  /** Whether a prompt has to wait in the bridge. Without a client: one that has already been waiting. */
  mustQueue(client?: ClientConnection): boolean
  /** The response to a queued prompt that is canceled. */
  responseToCanceled(prompt: ClientRequest): Message
  /** The prompt is about to be forwarded. */
  start(prompt: ClientRequest): void
  settle(prompt: ClientRequest, response: Message): void
  /** Takes an update of the top-level session. False if it repeats a prompt that the bridge has announced. */
  observe(update: Fields): boolean
  /** A client opens the session, so its view starts over. */
  reset(client: ClientConnection): void
  /** What that client needs beside the current values. `promptIds` are its own pending prompts. */
  snapshot(promptIds: readonly unknown[], savedOutcome: Fields | undefined): Message[]
  /** The session has ended. */
  close(): void
}

export function createTurns(version: ProtocolVersion, host: TurnsHost): Turns {
  return version.agentManagesTurns ? new AgentManagedTurns(host) : new BridgeManagedTurns(host)
}

/** A turn lasts until the response to its prompt. The bridge runs one client's turn at a time, and tells the others about it. */
class BridgeManagedTurns implements Turns {
  readonly prompts = new Set<ClientRequest>()
  readonly background = []
  readonly requiresAction = false
  mayHaveJobs = false
  prompter: ClientConnection | undefined
  readonly #host: TurnsHost
  #echo = new PromptEcho()
  /** How the last turn ended. Undefined during a turn. */
  #outcome: Fields | undefined

  constructor(host: TurnsHost) {
    this.#host = host
  }

  get isRunning(): boolean {
    return this.prompts.size > 0
  }

  get isProgressing(): boolean {
    return this.isRunning
  }

  watchRunning(): () => boolean {
    const running = [...this.prompts]
    return () => running.some((prompt) => this.prompts.has(prompt))
  }

  mustQueue(client?: ClientConnection): boolean {
    return this.isRunning && (!client || client !== this.prompter)
  }

  responseToCanceled({ message }: ClientRequest): Message {
    return { jsonrpc: '2.0', id: message.id, result: { stopReason: 'cancelled' } }
  }

  start(request: ClientRequest): void {
    const { prompt } = fieldsOf(request.message.params)
    this.prompts.add(request)
    this.#outcome = undefined
    this.#host.saveOutcome(undefined)
    this.prompter = request.predatesView || request.client.wantsEcho ? undefined : request.client
    // Without an ID, a prompt that gets no reply merges with the next one. A counter would repeat after a restart.
    const messageId = `resumable-bus-${randomHex(12)}`
    for (const content of Array.isArray(prompt) ? prompt : []) {
      this.#echo.expect(content)
      this.#host.announce({ sessionUpdate: 'user_message_chunk', messageId, content }, this.prompter)
    }
    this.#host.broadcast(turnNotification(this.#host.id, true), this.prompter)
  }

  settle(request: ClientRequest, { result, error }: Message): void {
    this.prompts.delete(request)
    if (this.isRunning) return
    this.#outcome = error === undefined ? { stopReason: fieldsOf(result).stopReason } : { error }
    this.#host.saveOutcome(this.#outcome)
    this.#host.broadcast(turnNotification(this.#host.id, false, this.#outcome), this.prompter)
    this.prompter = undefined
    this.#echo = new PromptEcho()
  }

  observe({ sessionUpdate, content }: Fields): boolean {
    // Outside a turn, it is replayed history.
    this.mayHaveJobs ||=
      this.isRunning && (sessionUpdate === 'tool_call' || sessionUpdate === 'tool_call_update')
    return !(this.isRunning && sessionUpdate === 'user_message_chunk' && this.#echo.consume(content))
  }

  reset(client: ClientConnection): void {
    if (this.prompter === client) this.prompter = undefined
  }

  snapshot(prompts: readonly unknown[], savedOutcome: Fields | undefined): Message[] {
    return [turnNotification(this.#host.id, this.isRunning, { ...(this.#outcome ?? savedOutcome), prompts })]
  }

  close(): void {}
}

/** The response to a prompt only acknowledges it. Work lasts until the agent reports `idle`, and may start without a prompt. */
class AgentManagedTurns implements Turns {
  readonly prompts = new Set<ClientRequest>()
  readonly prompter = undefined
  readonly mayHaveJobs = false
  background: readonly Fields[] = []
  #endedCount = 0
  readonly #host: TurnsHost
  /** The `state` of the last `state_update`. `unknown` and custom states count as running. */
  #state: unknown
  #hasStopReason = false
  /** Prompts that were forwarded since then. */
  readonly #unreportedPrompts = new Set<ClientRequest>()
  /** Defined while the agent is expected to report work, because it has accepted one of those. */
  #stopStartTimer: (() => void) | undefined

  constructor(host: TurnsHost) {
    this.#host = host
  }

  get isRunning(): boolean {
    return this.isProgressing || this.requiresAction || this.#stopStartTimer !== undefined
  }

  get requiresAction(): boolean {
    return this.#state === 'requires_action'
  }

  get isProgressing(): boolean {
    const state = this.#state ?? 'idle'
    return state !== 'requires_action' && (state !== 'idle' || this.prompts.size > 0)
  }

  watchRunning(): () => boolean {
    const endedCount = this.#endedCount
    return () => this.isRunning && this.#endedCount === endedCount
  }

  mustQueue(): boolean {
    return false
  }

  responseToCanceled({ message }: ClientRequest): Message {
    return cancelledResponse(message)
  }

  start(request: ClientRequest): void {
    this.prompts.add(request)
    this.#unreportedPrompts.add(request)
  }

  settle(request: ClientRequest, response: Message): void {
    this.prompts.delete(request)
    if (!this.#unreportedPrompts.delete(request) || !('result' in response)) return
    this.#stopStartTimer?.()
    this.#stopStartTimer = after(MAX_START_MS, () => {
      this.#stopStartTimer = undefined
      this.#host.onStartMissed()
    })
  }

  observe({ sessionUpdate, state = 'unknown', background, stopReason, error }: Fields): boolean {
    if (sessionUpdate !== 'state_update') return true
    this.#state = state
    this.#hasStopReason = Boolean(stopReason)
    this.background = listOf(background)
    if (state === 'idle') this.#endedCount++
    if (state !== 'idle') this.#host.saveOutcome(undefined)
    else if (stopReason) this.#host.saveOutcome({ stopReason, ...(error !== undefined && { error }) })
    this.#stopAwaitingStart()
    return true
  }

  close(): void {
    this.#stopAwaitingStart()
  }

  #stopAwaitingStart(): void {
    this.#unreportedPrompts.clear()
    this.#stopStartTimer?.()
    this.#stopStartTimer = undefined
  }

  reset(): void {}

  /** A reported state is among the current values. Until there is one, the session is idle. */
  snapshot(prompts: readonly unknown[], savedOutcome: Fields | undefined): Message[] {
    // An agent that has reopened the session reports `idle` without the last turn's outcome.
    const lacksOutcome = !this.#hasStopReason && !this.isRunning && this.background.length === 0
    const outcome = lacksOutcome && savedOutcome?.stopReason ? savedOutcome : undefined
    const idle = updateNotification(this.#host.id, {
      sessionUpdate: 'state_update',
      state: 'idle',
      ...outcome,
    })
    return [
      ...(this.#state === undefined || outcome ? [idle] : []),
      ...(prompts.length > 0 ? [turnNotification(this.#host.id, this.isRunning, { prompts })] : []),
    ]
  }
}

function turnNotification(sessionId: string, isRunning: boolean, details?: object): Message {
  return ownNotification('turn', { sessionId, state: isRunning ? 'running' : 'idle', ...details })
}
