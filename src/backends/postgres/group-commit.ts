/*
 * Decides which calls of a process's buses share a statement. PostgreSQL commits transactions that notify one at a time, so while a
 * process is publishing, its writes do. So do opens that would otherwise wait for a connection. A group skips a log that is locked or
 * fails, whose call is then sent alone, to wait for the lock or to get its own error.
 *
 * A group keeps its locks until it commits, and the commit of one that writes may wait for a standby. An open can take long to trim a
 * log, so opens have groups of their own: one that cannot write, and one with a time limit for those that must.
 */

import { type Call, CallBatcher, type Requests } from './call-batcher.ts'
import type { Query } from './connection.ts'

/** In characters. A longer append would delay its group. */
const MAX_MEMBER_LENGTH = 32_768

/** The functions in schema.sql that always write. `call_group` locks their logs and waits for its commit, which a read must not. */
export type CallName = 'append' | 'append_with_keys' | 'end_log' | 'renew_hold'

/** Those that open a log: with `ttlMs`, without it, and with `readOnly`. */
export type OpenName = 'sync_and_hold' | 'sync_with_age' | 'inspect'

/** While one of these is pending, the process is publishing. */
const PUBLISHING: readonly CallName[] = ['append', 'append_with_keys', 'end_log']

const CALL_GROUP_SQL = 'select resumable_bus.call_group($1)'

const MUST_WRITE = 'write'

/**
 * Opens logs without writing or keeping a lock. `if_available` runs its text in a subtransaction, which turns an error into null and
 * releases its locks. So the first call tests the lock that a write would wait for: it divides by zero if it gets it. The second uses
 * `set local`, since a role may lack `set_config`.
 */
const OPEN_READ_ONLY_SQL = `select case
  when resumable_bus.if_available(format(
    '1 / (not pg_try_advisory_xact_lock(1919055219, %s))::integer', resumable_bus.lock_of(call ->> 1))) is null
  then coalesce(resumable_bus.if_available(format(
    'null; set local transaction_read_only = on; select resumable_bus.sync_with_age(%L, %L, 0, %L, %L, %L, %L, %L)',
    call ->> 1, '', '', call ->> 5, call ->> 6, call ->> 7, call ->> 8)), '${MUST_WRITE}')
  end from jsonb_array_elements($1) as call`

/** Stays below the 500 ms that other requests wait for a lock. */
const OPEN_WRITING_SQL = `select case when clock_timestamp() < statement_timestamp() + interval '400 ms'
  then (select resumable_bus.call_group(jsonb_build_array(call)))
  end from jsonb_array_elements($1) as call`

const INSPECT_SQL = `select resumable_bus.inspect(call ->> 1, '', 0, '', (call ->> 5)::bigint, (call ->> 6)::interval)
  from jsonb_array_elements($1) as call`

export class GroupCommit {
  readonly #database: Requests
  readonly #writes: CallBatcher
  readonly #writingOpens: CallBatcher
  readonly #readOnlyOpens: CallBatcher
  readonly #inspections: CallBatcher
  #publishingCount = 0
  #openingCount = 0

  constructor(database: Requests) {
    this.#database = database
    this.#writes = new CallBatcher(database, CALL_GROUP_SQL)
    this.#writingOpens = new CallBatcher(database, OPEN_WRITING_SQL)
    this.#readOnlyOpens = new CallBatcher(database, OPEN_READ_ONLY_SQL)
    this.#inspections = new CallBatcher(database, INSPECT_SQL)
  }

  /** Resolves with the result as JSON, and rejects like a request. `query` sends a call that is not part of a group. */
  async run(call: Call<CallName>, query?: Query): Promise<string> {
    const { request, limits } = this.#database
    const length = lengthOf(call)
    const joins = this.#publishingCount > 0 && length <= MAX_MEMBER_LENGTH
    const isPublishing = PUBLISHING.includes(call[0])
    if (isPublishing) this.#publishingCount++
    limits.pendingLength += length
    try {
      // A call that was skipped waits for a lock, during which it must not take the place of a group.
      if (joins) return (await this.#writes.join(call)) ?? (await sendAlone(call, query ?? request))
      return await (query ? sendAlone(call, query) : limits.writes.run(() => sendAlone(call, request)))
    } finally {
      if (isPublishing) this.#publishingCount--
      limits.pendingLength -= length
    }
  }

  /** Like `run`, for the first sync of a bus. `suffix` continues the SQL expression of a call that is sent alone. */
  async open(call: Call<OpenName>, suffix?: string): Promise<string> {
    const { request, limits } = this.#database
    // A single open gains nothing from a group, and a new log would cost it a second round trip.
    const wouldWait = this.#openingCount++ > 0 && limits.writes.isFull
    const joins = wouldWait || (call[0] === 'sync_and_hold' && this.#publishingCount > 0)
    try {
      const result = joins ? await this.#openInGroup(call) : undefined
      return result ?? (await limits.writes.run(() => sendAlone(call, request, suffix), joins))
    } finally {
      this.#openingCount--
    }
  }

  async #openInGroup(call: Call<OpenName>): Promise<string | undefined> {
    if (call[0] === 'inspect') return this.#inspections.join(call)
    if (call[0] === 'sync_and_hold') return this.#writingOpens.join(call)
    const result = await this.#readOnlyOpens.join(call)
    return result === MUST_WRITE ? this.#writingOpens.join(call, true) : result
  }
}

async function sendAlone([name, ...values]: Call, query: Query, suffix = ''): Promise<string> {
  const [[json] = []] = await query(
    `select resumable_bus.${name}(${values.map((_, at) => `$${at + 1}`).join(', ')})${suffix}`,
    values,
  )
  return json as string
}

function lengthOf(call: Call): number {
  return call.reduce<number>((sum, value) => sum + (typeof value === 'string' ? value.length : 0), 0)
}
