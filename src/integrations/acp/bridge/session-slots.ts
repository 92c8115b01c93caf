import type { BridgeSettings } from './options.ts'

/**
 * The sessions that count against a connection's `maxSessions`. A slot is reserved when a session is first named, and becomes open
 * once the agent has confirmed the session.
 */
export class SessionSlots {
  protected readonly limits: BridgeSettings['limits']
  readonly #slots = new Map<string, 'reserved' | 'open'>()

  constructor(limits: BridgeSettings['limits']) {
    this.limits = limits
  }

  /** The number of sessions for `stats()`. */
  get size(): number {
    return this.#slots.size
  }

  /** Whether the client can name this session in its messages. */
  isValidId(sessionId: string): boolean {
    return sessionId.length <= this.limits.maxIdLength
  }

  has(sessionId: string): boolean {
    return this.#slots.has(sessionId)
  }

  isOpen(sessionId: string): boolean {
    return this.#slots.get(sessionId) === 'open'
  }

  /** Returns whether the session has a slot now. */
  reserve(sessionId: string): boolean {
    if (this.#slots.has(sessionId)) return true
    if (this.#slots.size >= this.limits.maxSessions || !this.isValidId(sessionId)) return false
    this.#slots.set(sessionId, 'reserved')
    return true
  }

  /** Does nothing for a released session: the response to a canceled prompt may follow that to `session/close`. */
  markOpen(sessionId: string): void {
    if (this.#slots.has(sessionId)) this.#slots.set(sessionId, 'open')
  }

  release(sessionId: string): void {
    this.#slots.delete(sessionId)
  }
}
