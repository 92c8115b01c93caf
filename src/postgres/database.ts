/** What the buses of a process share for one database: the connections and the cleanup. It lasts while one of them is open. */

import { after, settlesWithin } from '../util/timer.ts'
import { Connection, type Query } from './connection.ts'
import { sqlStateOf } from './errors.ts'
import { type KeyWatcher, Listener } from './listener.ts'
import { Outbox } from './notifications.ts'
import { type Client, copyOf, identityOf, type Pool } from './pool.ts'
import { isSchemaMissing } from './schema.ts'

/** More would not speed up publishing, since PostgreSQL commits transactions that notify one at a time. */
const MAX_CONNECTIONS = 4
const CLEANUP_EVERY_MS = 5000
/** Each holds up publishers of its key until the transaction ends. */
const LOGS_PER_CLEANUP = 20
/** How long closing waits for a server that is silent. */
const CLOSE_MS = 1000
/** Raised by `refuse_isolation_level` in schema.sql. */
const NOT_READ_COMMITTED = 'RB001'

const databases = /* @__PURE__ */ new Map<string, Database>()

export class Database {
  readonly #identity: string
  readonly #pool: Pool
  readonly #listener: Listener
  readonly #busyClients = new Set<Client>()
  /** Set if the default isolation level is stricter. Each query then takes two more round trips. */
  #setsIsolation = false
  #hasWarned = false
  #cancelCleanup: (() => void) | undefined
  readonly #outbox = new Outbox(async (payloads) => {
    if (this.#listener.isAvailable) await this.query('select resumable_bus.broadcast($1)', [payloads])
  })

  /** Call `watch` on the result, which keeps it open until `unwatch`. */
  static of(pool: Pool, listenPool: Pool): Database {
    const identity = identityOf(pool) + identityOf(listenPool)
    const database = databases.get(identity) ?? new Database(identity, pool, listenPool)
    databases.set(identity, database)
    return database
  }

  private constructor(identity: string, pool: Pool, listenPool: Pool) {
    this.#identity = identity
    this.#pool = copyOf(pool, MAX_CONNECTIONS)
    this.#listener = new Listener(copyOf(listenPool, 1), this.query)
    this.#cleanUpLater()
  }

  watch(key: string, watcher: KeyWatcher): void {
    this.#listener.add(key, watcher)
  }

  async unwatch(key: string, watcher: KeyWatcher): Promise<void> {
    this.#listener.delete(key, watcher)
    if (!this.#listener.isIdle) return
    databases.delete(this.#identity)
    this.#cancelCleanup?.()
    this.#cancelCleanup = undefined
    const endRequests = this.#outbox.idle.then(() => this.#pool.end())
    await settlesWithin(CLOSE_MS, Promise.all([this.#listener.close(), endRequests]))
    // Their queries would keep the process alive until they time out.
    for (const client of this.#busyClients) void client.end()
  }

  /** Runs one statement in a transaction of its own. */
  readonly query: Query = async (text, values) => {
    const setsIsolation = this.#setsIsolation
    const { client, query } = await Connection.from(this.#pool)
    this.#busyClients.add(client)
    try {
      // Not for the session, which a pooler would pass on to other clients.
      if (setsIsolation) await query('begin isolation level read committed')
      const rows = await query(text, values)
      if (setsIsolation) await query('commit')
      this.#release(client)
      return rows
    } catch (error) {
      this.#release(client, true)
      if (isSchemaMissing(error)) this.#listener.restart(error)
      if (setsIsolation || sqlStateOf(error) !== NOT_READ_COMMITTED) throw error
      this.#setsIsolation = true
      return this.query(text, values)
    }
  }

  broadcast(key: string, message: string): Promise<void> {
    return this.#outbox.add(key, message)
  }

  /** Returns an error the first time that it is called while the process polls. */
  takeWarning(): Error | undefined {
    if (this.#hasWarned || !this.#listener.isPolling) return undefined
    this.#hasWarned = true
    const message =
      'LISTEN does not work on this connection, probably because of a transaction pooler. This process polls for events and ' +
      'receives no ephemeral events. Pass a direct connection as listenPool'
    return Object.assign(new Error(message), { code: 'listen_unavailable' })
  }

  #release(client: Client, destroy = false): void {
    this.#busyClients.delete(client)
    client.release(destroy)
  }

  #cleanUpLater(): void {
    this.#cancelCleanup = after(CLEANUP_EVERY_MS, async () => {
      try {
        for (let hasMore = true; hasMore && this.#listener.isAvailable && this.#cancelCleanup; ) {
          const rows = await this.query('select where resumable_bus.cleanup($1)', [LOGS_PER_CLEANUP])
          hasMore = rows.length > 0
        }
      } catch {
        // The next one tries again.
      }
      if (this.#cancelCleanup) this.#cleanUpLater()
    })
  }
}
