/**
 * The connection that tells the buses of a process about changes. It listens, or polls where a pooler breaks `LISTEN`. Its state is
 * also what makes the backend available or unavailable.
 */

import { freshEpoch } from '../core/options.ts'
import { retryDelay } from '../log/backend.ts'
import type { LogFollower } from '../log/shared-log.ts'
import { after, now, settlesWithin } from '../util/timer.ts'
import { Connection, type Query } from './connection.ts'
import { NotificationReader, type Watcher } from './notifications.ts'
import type { Pool } from './pool.ts'
import { checkSchema, prepareSchema } from './schema.ts'

const PING_EVERY_MS = 5000
const POLL_EVERY_MS = 100
/** With many keys, a poll is followed by a pause this many times as long. */
const POLL_PAUSE_FACTOR = 10
/** How long a notification may take through a proxy that supports them. */
const PROBE_MS = 500

export type KeyWatcher = Watcher & Pick<LogFollower, 'onAvailable' | 'onUnavailable'>

interface WatchedKey {
  readonly watchers: Set<KeyWatcher>
  /** The state of the log at the last poll. */
  mark: string
}

export class Listener {
  /** Whether the current connection polls. */
  isPolling = false
  readonly #pool: Pool
  /** Runs on the connections for requests. */
  readonly #query: Query
  readonly #keys = new Map<string, WatchedKey>()
  #isAvailable = false
  #lastError: unknown
  #isClosed = false
  /** Ends the current connection, or the wait for the next one. */
  #interrupt: (error: unknown) => void = () => {}

  constructor(pool: Pool, query: Query) {
    this.#pool = pool
    this.#query = query
    void this.#run()
  }

  get isIdle(): boolean {
    return this.#keys.size === 0
  }

  get isAvailable(): boolean {
    return this.#isAvailable
  }

  add(key: string, watcher: KeyWatcher): void {
    const watched = this.#keys.get(key) ?? { watchers: new Set(), mark: '' }
    this.#keys.set(key, watched)
    watched.watchers.add(watcher)
    if (this.#isAvailable) watcher.onAvailable()
    else if (this.#lastError) watcher.onUnavailable(this.#lastError)
  }

  delete(key: string, watcher: KeyWatcher): void {
    const watchers = this.#keys.get(key)?.watchers
    watchers?.delete(watcher)
    if (watchers?.size === 0) this.#keys.delete(key)
  }

  /** Reconnects, which also prepares the schema again. */
  restart(error: unknown): void {
    if (this.#isAvailable) this.#interrupt(error)
  }

  close(): Promise<void> {
    this.#isClosed = true
    this.#interrupt(undefined)
    return this.#pool.end()
  }

  async #run(): Promise<void> {
    for (let failures = 0; !this.#isClosed; failures++) {
      const error = await this.#followUntilFailure()
      if (this.#isClosed) return
      if (this.#isAvailable) failures = 0
      this.#setAvailable(false, error)
      await new Promise((resolve) => {
        const cancel = after(retryDelay(failures), () => resolve(undefined), 'awaited')
        this.#interrupt = () => resolve(cancel())
      })
    }
  }

  /** Resolves with the error that ended the connection. */
  async #followUntilFailure(): Promise<unknown> {
    let connection: Connection
    try {
      connection = await Connection.from(this.#pool)
    } catch (error) {
      return error
    }
    const { client } = connection
    const stopped = new AbortController()
    const error = await new Promise((resolve) => {
      this.#interrupt = resolve
      client.on('error', resolve)
      if (this.#isClosed) resolve(undefined)
      else this.#follow(connection, stopped.signal).catch(resolve)
    })
    stopped.abort()
    // A silent server never confirms the disconnect, which must not keep the process alive.
    client.unref?.()
    client.release(true)
    return error
  }

  /** Never resolves. After `stopped`, its next query fails. */
  async #follow(connection: Connection, stopped: AbortSignal): Promise<never> {
    const { client, query } = connection
    await prepareSchema(this.#query)
    const [[channel] = []] = await this.#query('select resumable_bus.channel()')
    const ping = async () => {
      await checkSchema(query)
      const [[current] = []] = await query('select resumable_bus.channel()')
      if (channel && current === channel) return
      throw new Error('the schema was restored or reset, or listenPool leads to another database')
    }
    await ping()

    const isPolling = !(await this.#canListen(connection))
    if (!isPolling) {
      const reader = new NotificationReader((key) => this.#keys.get(key)?.watchers ?? [])
      client.on('notification', ({ payload }) => reader.read(payload))
      await listen(query, channel as string)
    }
    stopped.throwIfAborted()
    this.isPolling = isPolling
    this.#setAvailable(true)

    for (let pingedAt = now(), tookMs = 0; ; ) {
      const pauseMs = isPolling ? Math.max(POLL_EVERY_MS, POLL_PAUSE_FACTOR * tookMs) : PING_EVERY_MS
      await new Promise<void>((resolve) => after(Math.min(pauseMs, PING_EVERY_MS), resolve))
      const startedAt = now()
      if (isPolling) await this.#poll(query)
      tookMs = now() - startedAt
      if (isPolling && now() - pingedAt < PING_EVERY_MS) continue
      await ping()
      pingedAt = now()
    }
  }

  /**
   * A transaction pooler accepts `LISTEN`, but leaves it on a server connection that other clients use. So the test is on a channel
   * that is never used again.
   */
  async #canListen({ client, query, isDirect }: Connection): Promise<boolean> {
    if (isDirect) return true
    const probe = `resumable_bus_probe_${freshEpoch()}`
    const heard = new Promise((resolve) => client.on('notification', resolve))
    await listen(query, probe)
    await this.#query("select pg_notify($1, '')", [probe])
    return settlesWithin(PROBE_MS, heard)
  }

  async #poll(query: Query): Promise<void> {
    const marks = Array.from(this.#keys.values(), ({ mark }) => mark)
    const changes = await query('select * from resumable_bus.poll($1, $2)', [[...this.#keys.keys()], marks])
    for (const [key, mark] of changes) {
      const watched = this.#keys.get(key as string)
      if (!watched) continue
      watched.mark = mark as string
      for (const watcher of watched.watchers) watcher.onChange()
    }
  }

  #setAvailable(isAvailable: boolean, error?: unknown): void {
    this.#isAvailable = isAvailable
    this.#lastError = error
    for (const { watchers } of this.#keys.values()) {
      for (const watcher of watchers) {
        if (isAvailable) watcher.onAvailable()
        else watcher.onUnavailable(error)
      }
    }
  }
}

/** `LISTEN` takes no parameters. */
function listen(query: Query, channel: string): Promise<unknown> {
  return query(`listen "${channel.replaceAll('"', '""')}"`)
}
