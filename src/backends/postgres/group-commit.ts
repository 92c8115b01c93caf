/*
 * Decides which calls of a process's buses share a statement. PostgreSQL commits transactions that notify one at a time, so while a
 * process is publishing, its writes do. So do opens that would otherwise wait for a connection. A group skips a log that is locked or
 * fails, whose call is then sent alone, to wait for the lock or to get its own error.
 */

import { type Call, CallBatcher, type Requests } from './call-batcher.ts'
import type { Query } from './connection.ts'

/** In characters. A longer append would delay its group. */
const MAX_MEMBER_LENGTH = 32_768

/** The functions in schema.sql that always write. `call_group` locks their logs and waits for its commit, which a read must not. */
export type CallName = 'append' | 'append_with_keys' | 'end_log' | 'sync_and_hold' | 'renew_hold'

/** Those that open a log: with `ttlMs`, without it, and with `readOnly`. */
export type OpenName = 'sync_and_hold' | 'sync_with_age' | 'inspect'

/** While one of these is pending, the process is publishing. */
const PUBLISHING: readonly CallName[] = ['append', 'append_with_keys', 'end_log']

/** The result of `inspect` for a log that does not exist or has expired. */
const MISSING = 'null'

/**
 * Opens existing logs, which writes only if the retention of one has changed. For that case it takes the lock of `lock_log` without waiting.
 * Unlike a row lock, that lock does not make the commit wait for a standby. It leaves out expired logs, which other groups may be deleting.
 */
const OPEN_EXISTING_SQL = `select case
  when resumable_bus.inspect(call ->> 1, '', 0, '', null, null)::text = '${MISSING}' then '${MISSING}'
  when pg_try_advisory_xact_lock(1919055219, resumable_bus.lock_of(call ->> 1)) then resumable_bus.sync_with_age(
    call ->> 1, '', 0, '', (call ->> 5)::integer, (call ->> 6)::bigint, (call ->> 7)::interval, (call ->> 8)::interval)
  end from jsonb_array_elements($1) as call`

const CALL_GROUP_SQL = 'select resumable_bus.call_group($1)'

const INSPECT_SQL = `select resumable_bus.inspect(call ->> 1, '', 0, '', (call ->> 5)::bigint, (call ->> 6)::interval)
  from jsonb_array_elements($1) as call`

export class GroupCommit {
  readonly #database: Requests
  readonly #writes: CallBatcher
  readonly #creations: CallBatcher
  readonly #existingOpens: CallBatcher
  readonly #inspections: CallBatcher
  #publishingCount = 0
  #openingCount = 0

  constructor(database: Requests) {
    this.#database = database
    this.#writes = new CallBatcher(database, CALL_GROUP_SQL)
    this.#creations = new CallBatcher(database, CALL_GROUP_SQL)
    this.#existingOpens = new CallBatcher(database, OPEN_EXISTING_SQL)
    this.#inspections = new CallBatcher(database, INSPECT_SQL)
  }

  /** Resolves with the result as JSON, and rejects like a request. `query` sends a call that is not part of a group. */
  async run(call: Call<CallName>, query?: Query): Promise<string> {
    const { request, writes } = this.#database
    const joins = this.#publishingCount > 0 && lengthOf(call) <= MAX_MEMBER_LENGTH
    const isPublishing = PUBLISHING.includes(call[0])
    if (isPublishing) this.#publishingCount++
    try {
      // A call that was skipped waits for a lock, during which it must not take the place of a group.
      if (joins) return (await this.#writes.join(call)) ?? (await sendAlone(call, query ?? request))
      return await (query ? sendAlone(call, query) : writes.run(() => sendAlone(call, request)))
    } finally {
      if (isPublishing) this.#publishingCount--
    }
  }

  /** Like `run`, for the first sync of a bus. */
  async open(call: Call<OpenName>): Promise<string> {
    const { request, writes } = this.#database
    if (call[0] === 'sync_and_hold' && this.#publishingCount > 0) return this.run(call as Call<CallName>)
    // A single open gains nothing from a group, and a new log would cost it a second round trip.
    const joins = this.#openingCount++ > 0 && writes.isFull
    try {
      const result = joins ? await this.#openInGroup(call) : undefined
      return result ?? (await writes.run(() => sendAlone(call, request), joins))
    } finally {
      this.#openingCount--
    }
  }

  async #openInGroup(call: Call<OpenName>): Promise<string | undefined> {
    if (call[0] === 'inspect') return this.#inspections.join(call)
    if (call[0] === 'sync_and_hold') return this.#writes.join(call)
    const result = await this.#existingOpens.join(call)
    return result === MISSING ? this.#creations.join(call, true) : result
  }
}

async function sendAlone([name, ...values]: Call, query: Query): Promise<string> {
  const [[json] = []] = await query(
    `select resumable_bus.${name}(${values.map((_, at) => `$${at + 1}`).join(', ')})`,
    values,
  )
  return json as string
}

function lengthOf(call: Call): number {
  return call.reduce<number>((sum, value) => sum + (typeof value === 'string' ? value.length : 0), 0)
}
