/* One connection to Redis that notices silence. Every request settles, and a lost connection does not come back. */

import { createError } from '../../util/errors.ts'
import { runSoon } from '../../util/run-soon.ts'
import { after, now } from '../../util/timer.ts'
import type { Target } from './dialer.ts'
import { messageOf } from './errors.ts'
import { createSocket, type LibraryEvents, type LibrarySocket } from './library.ts'
import { redact } from './redact.ts'

/** Checks are counted, not timed, so that a blocked event loop is not taken for silence. */
const CHECK_EVERY_MS = 1000
const CHECKS_UNTIL_SLOW = 2
/** Well above a pause that Redis may make. */
const CHECKS_UNTIL_LOST = 15
/** So that a publish on a dropped connection can still be repeated within its default timeout. */
const CHECKS_UNTIL_LOST_IF_STALE = 3
/** Longer than the default period of the probe. */
const STALE_MS = 6000

export interface ConnectionEvents extends Partial<Omit<LibraryEvents, 'onLost'>> {
  /** Called at most once, and not after `close`. A connection is in use while it has a request in flight or has subscribed. */
  onLost?(error: unknown, wasInUse: boolean): void
  /** Called at every check while a reply is overdue. */
  onSlow?(): void
}

export class Connection {
  /** Rejects if the connection is lost first. */
  readonly ready: Promise<unknown>
  readonly #socket: LibrarySocket
  readonly #events: ConnectionEvents
  /** Rejects the requests in flight. The libraries leave some unsettled when a connection is lost. */
  readonly #inFlight = new Set<(error: unknown) => void>()
  /** Checks since the last reply at which a request was in flight. */
  #silentChecks = 0
  #checksUntilLost = CHECKS_UNTIL_LOST
  #lastHeardAt = now()
  #hasSubscribed = false
  /** Undefined while no check is due. */
  #cancelCheck: (() => void) | undefined
  #closedBy: Error | undefined

  constructor(target: Target, events: ConnectionEvents = {}) {
    this.#events = events
    this.#socket = target.context(createSocket, target, {
      onLost: (error) => this.#lose(redact(error)),
      onMessage: (channel, message) => {
        this.#onHeard()
        events.onMessage?.(channel, message)
      },
      onSlotMoved: (channel) => events.onSlotMoved?.(channel),
    })
    this.ready = this.#request(() => target.context(() => this.#socket.connect()))
    this.ready.catch((error) => this.#lose(error, true))
  }

  get hasSubscribed(): boolean {
    return this.#hasSubscribed
  }

  /** Whether it has carried nothing for so long that the network may have dropped it. */
  get isStale(): boolean {
    return this.#inFlight.size === 0 && now() - this.#lastHeardAt > STALE_MS
  }

  send(args: readonly string[]): Promise<unknown> {
    return this.#request(() => this.#socket.send(args))
  }

  subscribe(channel: string): Promise<unknown> {
    return this.#request(async () => {
      await this.#socket.subscribe(channel)
      this.#hasSubscribed = true
    })
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.#request(() => this.#socket.unsubscribe(channel))
  }

  close(cause?: unknown): void {
    if (this.#closedBy) return
    // Never the cause itself: an error reply would say that a request in flight was not applied.
    const reason = cause === undefined ? '' : `: ${messageOf(cause)}`
    this.#closedBy = createError('connection_lost', `the connection to Redis was closed${reason}`, { cause })
    this.#cancelCheck?.()
    for (const reject of this.#inFlight) reject(this.#closedBy)
    this.#inFlight.clear()
    this.#socket.close()
  }

  #request(send: () => Promise<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (this.#closedBy) throw this.#closedBy
      const settle = (callback: (result: unknown) => void) => (result: unknown) => {
        this.#onHeard()
        this.#inFlight.delete(reject)
        callback(result)
      }
      send().then(
        settle(resolve),
        settle((error) => reject(redact(error))),
      )
      if (this.isStale) this.#checksUntilLost = CHECKS_UNTIL_LOST_IF_STALE
      this.#inFlight.add(reject)
      if (!this.#cancelCheck) this.#checkLater()
    })
  }

  #onHeard(): void {
    this.#silentChecks = 0
    this.#checksUntilLost = CHECKS_UNTIL_LOST
    this.#lastHeardAt = now()
  }

  #checkLater(): void {
    this.#cancelCheck = after(CHECK_EVERY_MS, () => {
      this.#cancelCheck = undefined
      if (this.#inFlight.size === 0) return
      this.#checkLater()
      if (++this.#silentChecks >= this.#checksUntilLost) {
        this.#lose(
          createError(
            'connection_timeout',
            `Redis has not responded for ${this.#silentChecks * CHECK_EVERY_MS} ms`,
          ),
        )
      } else if (this.#silentChecks >= CHECKS_UNTIL_SLOW) this.#events.onSlow?.()
    })
  }

  #lose(error: unknown, wasInUse: boolean = this.#inFlight.size > 0 || this.#hasSubscribed): void {
    // A library may report the loss before it hands over the error reply that preceded it.
    runSoon(() => {
      if (this.#closedBy) return
      this.close(error)
      this.#events.onLost?.(error, wasInUse)
    })
  }
}
