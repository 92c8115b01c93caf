/** One connection to Redis that notices silence. Every request settles, and a lost connection does not come back. */

import { after } from '../util/timer.ts'
import type { Target } from './dialer.ts'
import { messageOf } from './errors.ts'
import { createSocket, type LibraryEvents, type LibrarySocket } from './library.ts'

/** Checks are counted, not timed, so that a blocked event loop is not taken for silence. */
const CHECK_EVERY_MS = 1000
const CHECKS_UNTIL_PING = 5
const CHECKS_UNTIL_SLOW = 2
/** Well above a pause that Redis may make. */
const CHECKS_UNTIL_LOST = 15

interface ConnectionEvents extends Partial<LibraryEvents> {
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
  #idleChecks = 0
  #cancelCheck = () => {}
  #closedBy: Error | undefined

  /** `onLost` is called at most once, and not after `close`. */
  constructor(target: Target, events: ConnectionEvents = {}) {
    this.#events = events
    this.#socket = createSocket(target, {
      onLost: (error) => this.#lose(error),
      onMessage: (channel, message) => {
        this.#silentChecks = 0
        events.onMessage?.(channel, message)
      },
      onSlotMoved: (channel) => events.onSlotMoved?.(channel),
    })
    this.ready = this.#request(() => this.#socket.connect())
    this.ready.catch((error) => this.#lose(error))
    this.#checkLater()
  }

  send(args: readonly string[]): Promise<unknown> {
    return this.#request(() => this.#socket.send(args))
  }

  subscribe(channel: string): Promise<unknown> {
    return this.#request(() => this.#socket.subscribe(channel))
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.#request(() => this.#socket.unsubscribe(channel))
  }

  close(cause?: unknown): void {
    if (this.#closedBy) return
    // Never the cause itself: an error reply would say that a request in flight was not applied.
    const reason = cause === undefined ? '' : `: ${messageOf(cause)}`
    this.#closedBy = new Error(`the connection to Redis was closed${reason}`, { cause })
    this.#cancelCheck()
    for (const reject of this.#inFlight) reject(this.#closedBy)
    this.#inFlight.clear()
    this.#socket.close()
  }

  #request(send: () => Promise<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (this.#closedBy) throw this.#closedBy
      const settle = (callback: (result: unknown) => void) => (result: unknown) => {
        this.#silentChecks = 0
        this.#inFlight.delete(reject)
        callback(result)
      }
      send().then(settle(resolve), settle(reject))
      this.#inFlight.add(reject)
    })
  }

  #checkLater(): void {
    this.#cancelCheck = after(CHECK_EVERY_MS, () => {
      this.#checkLater()
      if (this.#inFlight.size === 0) {
        // Any reply will do, even a refusal.
        if (++this.#idleChecks % CHECKS_UNTIL_PING === 0) this.send(['PING']).catch(() => {})
      } else if (++this.#silentChecks >= CHECKS_UNTIL_LOST) {
        this.#lose(new Error(`Redis has not responded for ${CHECKS_UNTIL_LOST * CHECK_EVERY_MS} ms`))
      } else if (this.#silentChecks >= CHECKS_UNTIL_SLOW) this.#events.onSlow?.()
    })
  }

  #lose(error: unknown): void {
    // A library may report the loss before it hands over the error reply that preceded it.
    queueMicrotask(() => {
      if (this.#closedBy) return
      this.close(error)
      this.#events.onLost?.(error)
    })
  }
}
