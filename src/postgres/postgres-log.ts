/** The `SharedLog` of one bus. Each method is one call of a function in schema.sql. */

import { Renewals } from '../log/expiry.ts'
import { maxEntriesOf } from '../log/options.ts'
import type {
  LogBatch,
  LogBounds,
  LogEntry,
  LogFollower,
  LogPosition,
  LogState,
  SharedLog,
} from '../log/shared-log.ts'
import { Database } from './database.ts'
import { classify } from './errors.ts'
import type { KeyWatcher } from './listener.ts'
import { type CheckedPostgresOptions, checkKey } from './options.ts'

type EventRow = [id: string, epoch: string, json: string, dedupKey: string]
type StateRow = [json: string, epoch: string, lastEventId: string]

export class PostgresLog implements SharedLog {
  readonly classify = classify
  readonly #options: CheckedPostgresOptions
  readonly #renewals: Renewals
  // Set by `watch`, which is called first.
  #database!: Database
  #watcher!: KeyWatcher
  /** The dedup key of this bus's last batch. The bus has those events, and need not read them. */
  #ownBatchKey = ''

  constructor(options: CheckedPostgresOptions) {
    this.#options = options
    this.#renewals = new Renewals(options.ttlMs, () => this.#query('select resumable_bus.renew($1)'))
  }

  watch(follower: LogFollower): void {
    const { pool, listenPool, key } = this.#options
    this.#watcher = {
      onEntries: (entries) => follower.onEntries(entries),
      onChange: (batchKey) => {
        if (batchKey !== this.#ownBatchKey) follower.onChange()
      },
      onBroadcast: (message) => follower.onBroadcast(message),
      onAvailable: () => follower.onAvailable(),
      onUnavailable: (error) => follower.onUnavailable(error),
    }
    this.#database = Database.of(pool, listenPool)
    this.#database.watch(key, this.#watcher)
  }

  /** The database names the epochs, since SQL publishers create logs too. */
  async sync(
    { epoch, lastId, dedupKey }: LogPosition,
    _freshEpoch: string,
    maxBytes: number,
  ): Promise<LogBounds> {
    const { ringSize, ttlMs } = this.#options
    const bounds = await this.#json<LogBounds>(
      'select resumable_bus.sync($1, $2, $3, $4, $5, $6, $7)',
      epoch,
      lastId,
      dedupKey,
      maxEntriesOf(ringSize),
      maxBytes > Number.MAX_SAFE_INTEGER ? null : maxBytes,
      ttlMs > 0 ? `${ttlMs / 1000} seconds` : null,
    )
    this.#renewals.start()
    return bounds
  }

  append({ epoch, dedupKey, afterId, events }: LogBatch): Promise<number | 'epoch' | 'ended'> {
    this.#ownBatchKey = dedupKey
    const sql = 'select resumable_bus.append($1, $2, $3, $4, $5, $6)'
    return this.#json(sql, epoch, dedupKey, afterId, events.length, events.join('\n'))
  }

  async read(afterId: number, toId: number): Promise<LogEntry[]> {
    const sql = 'select id, epoch, body, dedup_key from resumable_bus.read($1, $2, $3)'
    const rows = (await this.#query(sql, afterId, toId)) as EventRow[]
    return rows.map(([id, epoch, json, dedupKey]) => ({ id: Number(id), epoch, json, dedupKey }))
  }

  end(epoch: string): Promise<'epoch' | 'ended'> {
    return this.#json('select resumable_bus.end_log($1, $2)', epoch)
  }

  broadcast(message: string): Promise<void> {
    return this.#database.broadcast(this.#options.key, message)
  }

  async loadState(name: string): Promise<LogState | null> {
    const sql = 'select body, epoch, last_event_id from resumable_bus.load_state($1, $2)'
    const [row] = (await this.#query(sql, checkKey('storeAs', name))) as StateRow[]
    if (!row) return null
    const [json, epoch, lastEventId] = row
    return { json, epoch, lastEventId: Number(lastEventId) }
  }

  async saveState(name: string, { epoch, lastEventId, json }: LogState, seen: LogPosition): Promise<void> {
    const sql = 'select resumable_bus.save_state($1, $2, $3, $4, $5, $6, $7)'
    await this.#query(sql, checkKey('storeAs', name), epoch, lastEventId, json, seen.lastId, seen.dedupKey)
  }

  async close(): Promise<void> {
    await this.#renewals.stop()
    await this.#database.unwatch(this.#options.key, this.#watcher)
  }

  takeWarning(): Error | undefined {
    return this.#database.takeWarning()
  }

  /** `$1` is the key. */
  #query(sql: string, ...values: unknown[]): Promise<string[][]> {
    return this.#database.query(sql, [this.#options.key, ...values])
  }

  async #json<T>(sql: string, ...values: unknown[]): Promise<T> {
    const [[json] = []] = await this.#query(sql, ...values)
    return JSON.parse(json as string)
  }
}
