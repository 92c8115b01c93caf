/*
 * Decides which calls of a process's buses share a statement. PostgreSQL commits transactions that notify one at a time, so while a
 * process is publishing, its writes do. So do opens and saves that would otherwise wait for a connection. A group skips a log that is
 * locked or fails, whose call is then sent alone, to wait for the lock or to get its own error.
 *
 * A group keeps its locks until it commits, and the commit of one that writes may wait for a standby. An open can take long to trim a
 * log, so opens have groups of their own: one that cannot write, and one with a time limit for those that must.
 */

import { type Call, CallBatcher, lengthOf, type Requests } from './call-batcher.ts'
import type { Query } from './connection.ts'

/** In characters. A longer append or save would delay its group. */
const MAX_MEMBER_LENGTH = 32_768

/** In characters. On a slow link, a much longer statement would time out on every try. */
const MAX_SAVE_GROUP_LENGTH = 65_536

/** The position of the state's JSON in a call of `save_state`. */
const STATE_INDEX = 5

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

/**
 * Writes in key order, so that the groups of two processes cannot deadlock. SQL publishers lock rows in any order, but only once they
 * have all their advisory locks. PostgreSQL evaluates volatile functions after `order by`.
 */
const SAVE_SQL = `select result from (
  select n, case when pg_try_advisory_xact_lock_shared(1919055219, resumable_bus.lock_of(call ->> 1))
    then resumable_bus.save_state(call ->> 1, call ->> 2, call ->> 3, (call ->> 4)::bigint, state, (call ->> 6)::bigint, call ->> 7)::text
    end as result
  from rows from (jsonb_array_elements($1), unnest(string_to_array($2, chr(10)))) with ordinality as saves (call, state, n)
  order by call ->> 1, call ->> 2, n) as saved
  order by n`

export class GroupCommit {
  readonly #database: Requests
  readonly #writes: CallBatcher
  readonly #writingOpens: CallBatcher
  readonly #readOnlyOpens: CallBatcher
  readonly #inspections: CallBatcher
  readonly #saves: CallBatcher
  #publishingCount = 0
  #openingCount = 0

  constructor(database: Requests) {
    this.#database = database
    this.#writes = new CallBatcher(database, CALL_GROUP_SQL)
    this.#writingOpens = new CallBatcher(database, OPEN_WRITING_SQL)
    this.#readOnlyOpens = new CallBatcher(database, OPEN_READ_ONLY_SQL)
    this.#inspections = new CallBatcher(database, INSPECT_SQL)
    this.#saves = new CallBatcher(database, SAVE_SQL, {
      maxLength: MAX_SAVE_GROUP_LENGTH,
      encode: encodeSaves,
    })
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

  /** Saves share the queue of publishes, which would otherwise overtake them and evict the events that the stored states need. */
  async save(call: Call<'save_state'>): Promise<void> {
    const { request, limits } = this.#database
    const joins = limits.writes.isFull && lengthOf(call) <= MAX_MEMBER_LENGTH
    const result = joins ? await this.#saves.join(call) : undefined
    if (result === undefined) await limits.writes.run(() => sendAlone(call, request), joins)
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

/** The states go as lines, since escaping their JSON again would add about a quarter to their length. */
function encodeSaves(calls: readonly Call[]): unknown[] {
  const withoutStates = calls.map((call) => call.map((value, at) => (at === STATE_INDEX ? null : value)))
  return [JSON.stringify(withoutStates), calls.map((call) => call[STATE_INDEX]).join('\n')]
}
