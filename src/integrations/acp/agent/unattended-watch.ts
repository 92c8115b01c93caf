import { after } from '../../../util/timer.ts'
import { Watchdog } from '../../../util/watchdog.ts'
import type { AgentSettings } from './settings.ts'

interface UnattendedAgent {
  /** It has work that continues without a user. */
  isWorking(): boolean
  /** It was idle for `agentGraceMs`, or is still working after `maxUnattendedMs`. */
  onTimeout(reason: 'idle' | 'unattended'): void
}

/** Limits how long an agent runs after its last client has disconnected. One instance covers one such period. */
export class UnattendedWatch {
  readonly #agent: UnattendedAgent
  readonly #grace: Watchdog
  readonly #stopLimit: () => void
  #isIdle = false
  #isOverLimit = false

  constructor({ agentGraceMs, maxUnattendedMs }: AgentSettings, agent: UnattendedAgent) {
    this.#agent = agent
    this.#grace = new Watchdog(agentGraceMs, () =>
      agent.isWorking() ? this.check() : agent.onTimeout('idle'),
    )
    this.#stopLimit = after(maxUnattendedMs, () => {
      this.#isOverLimit = true
      this.check()
    })
    this.check()
  }

  /**
   * To be called after each message from the agent. `addedHistory`: it continued a conversation. That is work even outside a turn, or
   * while a permission is pending, but nothing reports its end.
   */
  check(addedHistory = false): void {
    const isWorking = this.#agent.isWorking()
    const wasIdle = this.#isIdle
    this.#isIdle = !isWorking
    if (this.#isOverLimit && (isWorking || addedHistory)) this.#agent.onTimeout('unattended')
    else if (isWorking) this.#grace.pause()
    else if (!wasIdle || addedHistory) this.#grace.expectProgress()
  }

  stop(): void {
    this.#grace.stop()
    this.#stopLimit()
  }
}
