/*
 * Whether a bus can use its backend. Each ability fails and recovers separately: a full backend can still be read. The operator is
 * told when the first one fails, and when the last one recovers.
 */

import type { BackendDiagnostic } from '../../core/diagnostics.ts'
import { after } from '../../util/timer.ts'

/** With their backoff, these take about five seconds. Fewer are no outage. */
const MAX_FAILED_ATTEMPTS = 8
const PROBE_PAUSE_MS = 1000

/** To follow the end of the log, to read older events, and to store events. */
type Ability = 'follow' | 'read' | 'store'

/** Resolves if the ability is back. An unhealthy process gets no traffic, so nothing else would find out. */
export type Probe = () => Promise<unknown>

interface Fault {
  attempts: number
  cancelProbe?: () => void
}

export class Health {
  isAvailable = true
  onChange: ((diagnostic: BackendDiagnostic) => void) | undefined
  /** Created on first use: a process may have thousands of buses. */
  #faults: Map<Ability, Fault> | undefined
  #isStopped = false

  /** An attempt has failed, and will be repeated. */
  onRetry(ability: Ability, error: unknown, probe?: Probe): void {
    if (++this.#faultOf(ability).attempts >= MAX_FAILED_ATTEMPTS) this.onFailure(ability, error, probe)
  }

  /** The ability is lost until `onSuccess`, or until the probe resolves. */
  onFailure(ability: Ability, error: unknown, probe?: Probe): void {
    const fault = this.#faultOf(ability)
    fault.attempts = MAX_FAILED_ATTEMPTS
    if (probe && !fault.cancelProbe) this.#probeLater(ability, fault, probe)
    if (!this.isAvailable) return
    this.isAvailable = false
    this.onChange?.({ type: 'backend_unavailable', error })
  }

  onSuccess(ability: Ability): void {
    const faults = this.#faults
    faults?.get(ability)?.cancelProbe?.()
    if (!faults?.delete(ability) || this.isAvailable || this.#isStopped) return
    for (const { attempts } of faults.values()) if (attempts >= MAX_FAILED_ATTEMPTS) return
    this.isAvailable = true
    this.onChange?.({ type: 'backend_available' })
  }

  stop(): void {
    this.#isStopped = true
    this.onChange = undefined
    for (const fault of this.#faults?.values() ?? []) fault.cancelProbe?.()
  }

  #faultOf(ability: Ability): Fault {
    this.#faults ??= new Map()
    const fault = this.#faults.get(ability) ?? { attempts: 0 }
    this.#faults.set(ability, fault)
    return fault
  }

  #probeLater(ability: Ability, fault: Fault, probe: Probe): void {
    if (this.#isStopped) return
    const isCurrent = () => this.#faults?.get(ability) === fault
    fault.cancelProbe = after(PROBE_PAUSE_MS, () => {
      probe().then(
        () => isCurrent() && this.onSuccess(ability),
        () => isCurrent() && this.#probeLater(ability, fault, probe),
      )
    })
  }
}
