/* What a process may still have of the sessions that have moved away: some agents keep a cached copy after `session/close`. */

import { evictOldest } from '../../../util/evict-oldest.ts'
import { type Fields, fieldsOf } from '../messages.ts'

const MAX_COPIES = 10_000

/** ACP has no capability for this. Claude runs each session in a process of its own, which `session/close` ends. */
const AGENTS_WITHOUT_COPIES: readonly unknown[] = ['@agentclientprotocol/claude-agent-acp']

interface Copy {
  /** The process kept running only for the work of its other sessions. Otherwise it was in use, and could not stop. */
  readonly wasSpared: boolean
  isStale: boolean
}

export class LeftCopies {
  readonly #copies = new Map<string, Copy>()

  add(sessionId: string, wasSpared: boolean, { agentInfo, info }: Fields = {}): void {
    if (this.#copies.has(sessionId) || AGENTS_WITHOUT_COPIES.includes(fieldsOf(agentInfo ?? info).name))
      return
    this.#copies.set(sessionId, { wasSpared, isStale: false })
    evictOldest(this.#copies, MAX_COPIES)
  }

  /** The session has had a turn in another agent. */
  outdate(sessionId: string): void {
    const copy = this.#copies.get(sessionId)
    if (copy) copy.isStale = true
  }

  stale(sessionId: string): Copy | undefined {
    const copy = this.#copies.get(sessionId)
    return copy?.isStale ? copy : undefined
  }

  delete(sessionId: string): void {
    this.#copies.delete(sessionId)
  }

  clear(): void {
    this.#copies.clear()
  }
}
