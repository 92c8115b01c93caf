import { isResponse, keyOf, type Message, sessionOf } from '../messages.ts'

/**
 * The turns that run in the sessions of one agent, as its messages show.
 *
 * A turn begins with `session/prompt`. With protocol version 1 the answer ends it. With version 2 the answer says only that
 * the prompt was accepted: the turn ends when the agent reports the state `idle`.
 */
export class RunningTurns {
  readonly #protocolVersion: number
  /** Sessions of the prompts that the agent has not answered, by the id of the request. */
  readonly #prompts = new Map<string, string>()
  /** Sessions in which the agent is working after the answer to a prompt. Protocol version 2 only. */
  readonly #workingSessions = new Set<string>()

  constructor(protocolVersion: number) {
    this.#protocolVersion = protocolVersion
  }

  get isAnyRunning(): boolean {
    return this.#workingSessions.size > 0 || this.#prompts.size > 0
  }

  isRunning(sessionId: string): boolean {
    return this.#workingSessions.has(sessionId) || [...this.#prompts.values()].includes(sessionId)
  }

  /** To be called with each message to the agent. */
  sent(message: Message): void {
    const sessionId = sessionOf(message)
    if (message.method === 'session/prompt' && sessionId !== undefined) {
      this.#prompts.set(keyOf(message.id), sessionId)
    }
  }

  /** To be called with each message from the agent. */
  received(message: Message): void {
    if (isResponse(message)) this.#answered(message)
    else if (message.method === 'session/update') this.#updated(message)
  }

  /** The session was closed, and with it whatever ran in it. */
  end(sessionId: string): void {
    this.#workingSessions.delete(sessionId)
    for (const [key, prompted] of this.#prompts) if (prompted === sessionId) this.#prompts.delete(key)
  }

  #answered(answer: Message): void {
    const key = keyOf(answer.id)
    const sessionId = this.#prompts.get(key)
    if (sessionId === undefined) return
    this.#prompts.delete(key)
    if (this.#protocolVersion >= 2 && 'result' in answer) this.#workingSessions.add(sessionId)
  }

  #updated(message: Message): void {
    const sessionId = sessionOf(message)
    const { update } = (message.params ?? {}) as {
      update?: { sessionUpdate?: unknown; state?: unknown } | null
    }
    if (update?.sessionUpdate !== 'state_update' || sessionId === undefined) return
    // Also prompts that are not answered yet: a short turn may be over by then.
    if (update.state === 'idle') this.end(sessionId)
    else this.#workingSessions.add(sessionId)
  }
}
