/*
 * A connection that the server may close while it is unused, as `timeout` in its configuration does. Nothing is missed then, so it
 * is no outage, and the connection is replaced only for the next request.
 */

import { Connection, type ConnectionEvents } from './connection.ts'
import type { Target } from './dialer.ts'

interface OnDemandHost extends ConnectionEvents {
  /** The connection was lost while in use, or could not be replaced. Not called after `close`. */
  onLost(error: unknown): void
  redial(): Promise<Target>
  /** Rejects if a replacement must not be used. */
  approve(connection: Connection): Promise<unknown>
}

export class OnDemandConnection {
  /** The first connection. */
  readonly first: Connection
  readonly #host: OnDemandHost
  #connection: Connection
  #isUsable = true
  #replacing: Promise<Connection> | undefined
  #isClosed = false

  constructor(target: Target, host: OnDemandHost) {
    this.#host = host
    this.first = this.#connection = this.#connect(target)
  }

  get isStale(): boolean {
    return this.#connection.isStale
  }

  /** Makes a request, after replacing the connection if necessary. */
  use(request: (connection: Connection) => Promise<unknown>): Promise<unknown> {
    if (this.#isUsable || this.#isClosed) return request(this.#connection)
    this.#replacing ??= this.#replace()
    return this.#replacing.then(request)
  }

  /** Makes a subscribed connection notice if it has been dropped. Any reply will do, even a refusal. */
  ping(): void {
    // Early releases of `ioredis` 5 allow only the lowercase name on a subscribed connection.
    if (this.#connection.hasSubscribed) this.#connection.send(['ping']).catch(() => {})
  }

  close(cause?: unknown): void {
    this.#isClosed = true
    this.#connection.close(cause)
  }

  #connect(target: Target): Connection {
    return new Connection(target, {
      ...this.#host,
      onLost: (error, wasInUse) => {
        if (wasInUse) return this.#host.onLost(error)
        this.#isUsable = false
        this.#replacing = undefined
      },
    })
  }

  /** After a failure, the result is a closed connection, which rejects every request. */
  async #replace(): Promise<Connection> {
    try {
      const target = await this.#host.redial()
      if (this.#isClosed) return this.#connection
      this.#connection = this.#connect(target)
      await this.#connection.ready
      await this.#host.approve(this.#connection)
      this.#isUsable = true
    } catch (error) {
      if (!this.#isClosed) this.#host.onLost(error)
      this.close(error)
    }
    return this.#connection
  }
}
