import { onBrowserWake, type WakeReason } from '../../../client/browser/browser-wake.ts'
import { throwIfAborted } from '../../../client/http/abort.ts'
import type { Exchange } from '../../../client/http/exchange.ts'
import { type FailedAttempt, RetryPolicy } from '../../../client/retry/retry-policy.ts'
import { createError } from '../../../util/errors.ts'
import { onAbort } from '../../../util/on-abort.ts'
import { BodyDecoder } from './body-decoder.ts'
import type { Settings } from './options.ts'
import { isFinalRefusal, responseError } from './reply.ts'
import type { RunRequests } from './requests.ts'
import { sendProbed } from './send-probed.ts'

/** A connection that is silent for this long may be dead, and is replaced. */
const IDLE_TIMEOUT_MS = 15_000
/** A silent connection that lasted this long has worked: a handler may pause for minutes, and a gateway may not wait for it. */
const WORKING_MS = 5000

/** Reads the body of a run over as many connections as it takes, until the signal aborts. */
export class RunReader {
  readonly decoder: BodyDecoder
  readonly #requests: RunRequests
  readonly #retries: RetryPolicy
  readonly #signal: AbortSignal
  #exchange: Exchange
  #hasDelivered = false
  /** The status of the last resume, and when it arrived. */
  #resumed = { status: 0, at: 0 }
  /** When the last read began. By the wall clock, since timers may stand still while a device sleeps. */
  #waitingSince = Date.now()

  constructor(exchange: Exchange, requests: RunRequests, settings: Settings, signal: AbortSignal) {
    this.decoder = new BodyDecoder(requests.mark)
    this.#exchange = exchange
    this.#requests = requests
    this.#signal = signal
    this.#retries = new RetryPolicy(settings.retry)
    this.#retries.onConnected()
    const forgetBrowser = onBrowserWake((reason) => this.#onBrowserWake(reason))
    onAbort(signal, () => {
      forgetBrowser()
      // A complete response ends by itself, which leaves its connection reusable.
      if (!this.decoder.isComplete) this.#exchange.cut()
    })
  }

  /** The next bytes, or undefined after the last one. */
  async read(): Promise<Uint8Array | undefined> {
    while (!this.decoder.isComplete) {
      this.#waitingSince = Date.now()
      this.#exchange.limitTo(IDLE_TIMEOUT_MS, 'the connection went silent')
      try {
        const chunk = await this.#exchange.read()
        if (!chunk)
          throw createError('connection_lost', 'the connection closed before the end of the response', {
            type: TypeError,
          })
        const bytes = this.decoder.decode(chunk)
        if (bytes.length === 0) continue
        this.#hasDelivered = true
        return bytes
      } catch (error) {
        this.#exchange.cut()
        await this.#resume({ error, hasWorked: this.#hasWorked() })
      }
    }
    return undefined
  }

  #hasWorked(): boolean {
    if (this.#hasDelivered || this.decoder.isHandedOver) return true
    // If a proxy has dropped `Range`, the time spent on repeated bytes does not show that the connection works.
    const isPart = this.decoder.hasOpeningMark || this.#resumed.status === 206
    return Date.now() - (isPart ? this.#resumed.at : this.#waitingSince) > WORKING_MS
  }

  /**
   * Whether the last response, a 200 with only a mark, may have been an empty body from a proxy that drops `Range`. It may also have
   * been a part that broke after its opening mark. A request without `Range` settles that.
   */
  #mayBeEmptyBody(): boolean {
    return this.decoder.offset === 0 && this.decoder.hasOpeningMark && this.#resumed.status !== 206
  }

  async #resume(disconnect: FailedAttempt): Promise<void> {
    const signal = this.#signal
    const { schedule } = this.#retries
    if (this.#exchange.hasTimedOut) schedule.isPathInDoubt = true
    let failure = disconnect
    while (await this.#retries.wait({ ...failure, isUrgent: true }, signal)) {
      // Only once, and not after a connection that worked: some hosts send the headers of a silent run only with its opening mark.
      const omitsRange = failure === disconnect && !disconnect.hasWorked && this.#mayBeEmptyBody()
      const offset = omitsRange ? undefined : this.decoder.offset
      const reply = await sendProbed(
        this.#requests,
        (signal) => this.#requests.send({ verb: 'resume', offset, signal }),
        signal,
        () => schedule.isPathInDoubt,
      )
      if (reply.response) schedule.isPathInDoubt = false
      else if (reply.exchange.hasTimedOut) schedule.isPathInDoubt = true
      if (reply.runId === this.#requests.runId && !signal.aborted) {
        this.#exchange = reply.exchange
        this.#hasDelivered = false
        this.#resumed = { status: reply.status, at: Date.now() }
        this.#retries.onConnected()
        this.decoder.onResumed(reply.status, !omitsRange)
        return
      }
      reply.exchange.cut()
      throwIfAborted(signal)
      if (reply.isOurs && !reply.refusal && !this.#isTruncatedId(reply.runId))
        throw responseError('run_unknown', reply.status)
      // A foreign 2xx is retried: it is a captive portal's, or its headers were truncated.
      if (isFinalRefusal(reply) || (reply.status >= 300 && this.#retries.isFinal(reply.status)))
        throw reply.error
      failure = reply
    }
    throw failure.error
  }

  /** Chromium accepts headers that end in the middle of a value. */
  #isTruncatedId(runId: string | undefined): boolean {
    return runId !== undefined && this.#requests.runId?.startsWith(runId) === true
  }

  #onBrowserWake(reason: WakeReason): void {
    const mayBeDead = reason === 'online' || Date.now() - this.#waitingSince >= IDLE_TIMEOUT_MS
    if (!mayBeDead) return
    this.#retries.schedule.isPathInDoubt = true
    if (this.#retries.isWaiting) return
    this.#retries.retryNow()
    this.#exchange.cut()
  }
}
