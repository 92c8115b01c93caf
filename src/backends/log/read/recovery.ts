/*
 * How a tail finds that it no longer follows its log, and how it gets back. Only a sync ends an outage, because a connection that is
 * back may lead to an older copy of the log. No caller waits for these syncs:
 *
 * - A *retry* follows a failed sync, with backoff. While three or more logs fail alike, they take turns as *probes* instead.
 * - A *check* follows a reconnect, or comes from the sweep or `maxAgeMs`. It lets other requests go first.
 */

import type { Membership } from '../../../util/probe-group.ts'
import { after } from '../../../util/timer.ts'
import { BackendUnavailableError } from '../errors.ts'
import { type Gateway, retryDelay } from '../requests/gateway.ts'
import { OutageTimer, PROLONGED_MS } from '../requests/outage.ts'
import { joinSweep, leaveSweep, type Swept } from './sweep.ts'

export type FollowState =
  /** There is no connection, or it was lost after the last sync was sent, whose reply no longer counts. A tail starts and ends here. */
  | 'disconnected'
  /** A sync was sent on the new connection, but none has succeeded. */
  | 'verifying'
  /** A sync has found where the log continues the window. Hints are delivered, and publishes are sent. */
  | 'following'
  /** Like `following`, but a sync or its read has failed, and the tail has not caught up since. */
  | 'retrying'
  /** The backend has refused a sync or its read with a fatal error. Checks keep trying, or probes if it waits for those. */
  | 'refused'

interface Tail {
  readonly gateway: Gateway
  readonly isBusy: boolean
  readonly listener: { onFailure(error: unknown): void; onMissedBroadcasts(): void } | undefined
  onChange(): void
  catchUp(): Promise<void>
}

export class Recovery implements Swept {
  state: FollowState = 'disconnected'
  /** The last sync failed, as did those of other logs. Only a hint or a caller gets another before the tail's turn as a probe. */
  waitsForProbe = false
  readonly outage: OutageTimer = new OutageTimer(this)
  readonly #tail: Tail
  readonly #intervalMs: number
  /** Since the tail last caught up. They set the backoff, in any state. */
  #failures = 0
  #cancelRetry: (() => void) | undefined
  /** Set while syncs fail. */
  #probeGroup: Membership | undefined
  #isInSweep = false
  /** No sync was sent since the last call of `check`. */
  #isCheckDue = false
  #isChecking = false

  constructor(tail: Tail, checkIntervalMs: number) {
    this.#tail = tail
    this.#intervalMs = checkIntervalMs
  }

  get isVerified(): boolean {
    return this.state === 'following' || this.state === 'retrying'
  }

  get hasCustomDriver(): boolean {
    return !this.#tail.gateway.log.backgroundContext
  }

  check(): void {
    const { gateway } = this.#tail
    this.#isCheckDue = true
    if (!gateway.log.checkQueue) this.#tail.onChange()
    else if (!this.#isChecking) void gateway.inBackground(() => this.#checkWhileDue())
  }

  onSweep(): void {
    const { log } = this.#tail.gateway
    if (this.state === 'following' && log.local?.isUnchanged()) return
    this.check()
    if (log.isPolling || log.isPaused || !log.watch || !log.broadcast)
      this.#tail.listener?.onMissedBroadcasts()
  }

  /** Joins or leaves the sweep. A tail that waits for a probe needs no other sync. */
  setSwept(isWanted: boolean): void {
    const isInSweep = isWanted && !this.waitsForProbe && !this.#tail.gateway.isClosed
    if (isInSweep === this.#isInSweep) return
    this.#isInSweep = isInSweep
    if (isInSweep) joinSweep(this, this.#intervalMs)
    else leaveSweep(this, this.#intervalMs)
  }

  onDisconnect(error: unknown): void {
    this.state = 'disconnected'
    this.#report(error)
  }

  onSyncSent(): void {
    this.#cancelRetry?.()
    this.#isCheckDue = false
    if (this.state === 'disconnected' && this.#tail.gateway.isConnected) this.state = 'verifying'
  }

  onVerified(): void {
    if (this.state !== 'disconnected') this.state = this.#failures > 0 ? 'retrying' : 'following'
  }

  /** A sync and its read have succeeded. */
  onCaughtUp(): void {
    this.#failures = 0
    this.#leaveProbeGroup()
    if (!this.isVerified) return
    this.state = 'following'
    this.outage.stop()
    this.#tail.gateway.health.onSuccess('follow')
  }

  /** A sync or its read has failed. Without a connection, there is no retry: the driver says when it is back. */
  onError(error: unknown): void {
    const { gateway } = this.#tail
    if (gateway.isConnected) this.#joinProbeGroup(error)
    if (gateway.classify(error) === 'fatal') {
      if (this.state !== 'disconnected') this.state = 'refused'
      this.#report(error)
    } else if (gateway.isConnected) {
      if (this.state === 'following') this.state = 'retrying'
      if (!this.waitsForProbe)
        this.#cancelRetry = after(retryDelay(this.#failures), () => this.#tail.onChange())
      this.#failures++
      gateway.health.onRetry('follow', error)
    }
  }

  onProlongedOutage(): void {
    const { gateway } = this.#tail
    const error = new BackendUnavailableError('reading the log', PROLONGED_MS, gateway.lastError)
    gateway.health.onFailure('follow', error)
    // An unverified tail has no retry of its own, so it is checked here unless a probe or the sweep soon will.
    const isRepeated = this.waitsForProbe || (this.#isInSweep && this.#intervalMs <= PROLONGED_MS)
    if (gateway.isConnected && !this.isVerified && !isRepeated) this.check()
  }

  /** Like `Gateway.retry`, for a reader that waits without a timeout. While many logs fail alike, it leaves the repeats to their probes. */
  retryRead<T>(request: () => Promise<T>, signal: AbortSignal): Promise<T> {
    const { gateway } = this.#tail
    // A fatal error must reach the reader.
    const isPaced = (): boolean =>
      (this.waitsForProbe || gateway.health.isPaced('read')) &&
      gateway.classify(gateway.lastError) !== 'fatal'
    return gateway.retry(request, signal, isPaced)
  }

  stop(): void {
    this.state = 'disconnected'
    this.#cancelRetry?.()
    this.#leaveProbeGroup()
    this.outage.stop()
  }

  #report(error: unknown): void {
    const { gateway } = this.#tail
    if (!gateway.isClosed) this.outage.start()
    gateway.health.onFailure('follow', error)
    this.#tail.listener?.onFailure(error)
  }

  async #checkWhileDue(): Promise<void> {
    const isDue = (): boolean => this.#isCheckDue && !this.#tail.gateway.isClosed
    this.#isChecking = true
    while (isDue()) {
      await this.#behindOtherChecks(async () => {
        // `onError` reports a failure, and retries.
        if (isDue()) await this.#tail.catchUp().catch(() => {})
      })
    }
    this.#isChecking = false
  }

  #behindOtherChecks(check: () => Promise<void>): Promise<void> {
    const { gateway } = this.#tail
    const onStall = (): void => {
      if (gateway.isClosed) return
      this.outage.expire()
      // Only a sync ends the outage.
      this.#isCheckDue = true
    }
    return (
      gateway.log.checkQueue?.run(check, onStall, this.state !== 'following', gateway.line?.movedAt) ??
      check()
    )
  }

  #joinProbeGroup(error: unknown): void {
    this.#probeGroup ??= this.#tail.gateway.startProbing(
      'follow',
      error,
      () => this.#behindOtherChecks(() => this.#tail.catchUp()),
      () => this.waitsForProbe && !this.#tail.isBusy,
    )
    this.waitsForProbe = this.#probeGroup.isCrowded()
  }

  #leaveProbeGroup(): void {
    this.#probeGroup?.leave()
    this.#probeGroup = undefined
    this.waitsForProbe = false
  }
}
