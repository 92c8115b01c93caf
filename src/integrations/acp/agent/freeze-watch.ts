import { after } from '../../../util/timer.ts'
import { OWN_METHODS } from '../messages.ts'
import type { AgentScope } from './agent-scope.ts'
import type { AgentRequests } from './requests/agent-requests.ts'

interface CanceledWork {
  readonly sessionId: string | undefined
  readonly isRunning: () => boolean
}

/**
 * Detects a frozen agent: it was told to cancel some work, and then sends nothing for `timeoutMs`, despite a ping halfway.
 * Silence alone is normal, since a tool may run for an hour.
 */
export class FreezeWatch {
  readonly #agent: AgentScope
  readonly #requests: AgentRequests
  readonly #cancelled = new Map<string, CanceledWork>()
  #stopTimer: (() => void) | undefined

  constructor(agent: AgentScope, requests: AgentRequests) {
    this.#agent = agent
    this.#requests = requests
  }

  /** Cancelling again does not extend the timeout. */
  cancelled(key: string, sessionId: string | undefined, isRunning: () => boolean): void {
    if (!isRunning()) return
    this.#cancelled.set(key, { sessionId, isRunning })
    this.probe()
  }

  /** Expects any message from the agent, as if work had been canceled. */
  probe(): void {
    if (!this.#stopTimer) this.#startTimer()
  }

  /** To be called after each message from the agent. */
  restart(): void {
    this.#stopTimer?.()
    this.#stopTimer = undefined
    for (const [key, { isRunning }] of this.#cancelled) if (!isRunning()) this.#cancelled.delete(key)
    if (this.#cancelled.size > 0) this.#startTimer()
  }

  stop(): void {
    this.#cancelled.clear()
    this.restart()
  }

  /** All of the canceled work may be waiting for a client, so silence proves nothing. Requests in other sessions do not count. */
  #isBlocked(): boolean {
    if (this.#agent.peer.isPaused || this.#requests.hasAbout(undefined)) return true
    const work = [...this.#cancelled.values()]
    return work.length > 0 && work.every(({ sessionId }) => this.#requests.hasAbout(sessionId))
  }

  #startTimer(): void {
    this.#afterHalfTimeout(() => {
      this.#afterHalfTimeout(() => this.#agent.closeBecause('frozen'))
      // Any working agent responds, if only with "method not found".
      void this.#agent.peer.request(`${OWN_METHODS}ping`, {})
    })
  }

  #afterHalfTimeout(callback: () => void): void {
    this.#stopTimer = after(this.#agent.settings.cancelTimeoutMs / 2, () =>
      this.#isBlocked() ? this.restart() : callback(),
    )
  }
}
