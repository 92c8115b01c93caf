/** A driver as one bus uses it: whether it is available, and how long and how often a request is tried. */

import { after, sleep } from '../util/timer.ts'
import { BackendUnavailableError } from './errors.ts'
import type { LogErrorKind, SharedLog } from './shared-log.ts'

const FIRST_RETRY_MS = 100
const LONGEST_RETRY_MS = 1000

export function retryDelay(failures: number): number {
  return Math.min(FIRST_RETRY_MS * 2 ** failures, LONGEST_RETRY_MS)
}

export class Backend {
  readonly log: SharedLog
  readonly timeoutMs: number
  isAvailable = false
  isClosed = false
  /** The cause of the last failure, until a request succeeds. */
  lastError: unknown
  /** Ends the waits of `retry`. */
  #waiting: (() => void)[] = []

  constructor(log: SharedLog, timeoutMs: number) {
    this.log = log
    this.timeoutMs = timeoutMs
  }

  classify(error: unknown): LogErrorKind {
    if (error === undefined) return 'unknown'
    if ((error as { code?: unknown } | null)?.code === 'invalid_log') return 'fatal'
    return this.log.classify?.(error) ?? 'unknown'
  }

  setAvailable(isAvailable: boolean, error?: unknown): void {
    this.isAvailable = isAvailable && !this.isClosed
    this.lastError = error
    for (const wake of this.#waiting.splice(0)) wake()
  }

  /**
   * Repeats a request until it succeeds. Rejects with a fatal error, and with the last error once the bus is closed or
   * `isWanted` returns false.
   */
  async retry<T>(request: () => Promise<T>, isWanted: () => boolean = () => true): Promise<T> {
    for (let failures = 0; !this.isClosed && isWanted(); ) {
      if (this.isAvailable) {
        try {
          return await request()
        } catch (error) {
          if (this.classify(error) === 'fatal') throw error
          this.lastError = error ?? this.lastError
          if (this.isAvailable) await sleep(retryDelay(failures++))
        }
      } else if (this.classify(this.lastError) === 'fatal') break
      else await new Promise<void>((resolve) => this.#waiting.push(resolve))
    }
    throw this.lastError
  }

  /** Like `retry`, but rejects with `BackendUnavailableError` after `timeoutMs`. `what` names the operation. */
  confirm<T>(what: string, request: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      let isWanted = true
      const cancelTimeout = after(
        this.timeoutMs,
        () => {
          isWanted = false
          reject(this.unavailable(what))
        },
        'awaited',
      )
      this.retry(request, () => isWanted)
        .finally(cancelTimeout)
        .then(resolve, (error) => reject(this.classify(error) === 'fatal' ? error : this.unavailable(what)))
    })
  }

  unavailable(what: string, cause: unknown = this.lastError): BackendUnavailableError {
    return new BackendUnavailableError(what, this.timeoutMs, cause)
  }

  async close(): Promise<void> {
    this.isClosed = true
    this.setAvailable(false, this.lastError)
    try {
      await this.log.close?.()
    } catch {
      // The bus no longer needs the backend, so its caller has nothing to handle.
    }
  }
}
