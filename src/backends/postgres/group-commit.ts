/*
 * PostgreSQL commits transactions that notify one at a time, so while a process is publishing, the calls of its buses share
 * transactions. A group never waits for more members. It skips a log that is locked or fails, whose call is then sent alone,
 * to wait for the lock or to get its own error.
 */

import type { ConcurrencyLimit } from '../log/concurrency-limit.ts'
import type { Query } from './connection.ts'
import { classify } from './errors.ts'
import { GROUP_REVISION } from './schema.ts'

/** Each call is a subtransaction. From 64 in one transaction, PostgreSQL's snapshots overflow, which slows down other sessions. */
const MAX_GROUP_SIZE = 60
/** In characters. A longer append would delay its group. */
const MAX_MEMBER_LENGTH = 32_768

/** The functions in schema.sql that always write. A group locks its logs and waits for its commit, which a read must not. */
export type CallName = 'append' | 'append_with_keys' | 'end_log' | 'sync_and_hold' | 'renew_hold'

type Call = readonly [name: CallName, key: string, ...values: unknown[]]

/** Only these cause grouping. */
const PUBLISHING: readonly CallName[] = ['append', 'append_with_keys', 'end_log']

interface Requests {
  readonly request: Query
  readonly writes: ConcurrencyLimit
  lacksRevision(revision: number): Promise<boolean>
}

interface Group {
  readonly members: Call[]
  /** The result of each member that was applied, at its index. */
  readonly rows: Promise<string[][]>
}

export class GroupCommit {
  readonly #database: Requests
  /** The newest group, until it is sent. */
  #next: Group | undefined
  #publishingCount = 0

  constructor(database: Requests) {
    this.#database = database
  }

  /** Resolves with the result as JSON, and rejects like a request. `query` sends a call that is not part of a group. */
  async run(call: Call, query?: Query): Promise<string> {
    const { request, writes } = this.#database
    const joins = this.#publishingCount > 0 && lengthOf(call) <= MAX_MEMBER_LENGTH
    const isPublishing = PUBLISHING.includes(call[0])
    if (isPublishing) this.#publishingCount++
    try {
      // A call that was skipped waits for a lock, during which it must not take the place of a group.
      if (joins) return (await this.#join(call)) || (await sendAlone(call, query ?? request))
      return await (query ? sendAlone(call, query) : writes.run(() => sendAlone(call, request)))
    } finally {
      if (isPublishing) this.#publishingCount--
    }
  }

  async #join(call: Call): Promise<string | undefined> {
    if (!this.#next || this.#next.members.length === MAX_GROUP_SIZE) {
      const members: Call[] = []
      this.#next = { members, rows: this.#database.writes.run(() => this.#sendGroup(members)) }
    }
    const { members, rows } = this.#next
    const index = members.push(call) - 1
    return (await rows)[index]?.[0]
  }

  async #sendGroup(members: readonly Call[]): Promise<string[][]> {
    // Without a listening session, a renewal still works alone, and the other calls get that error themselves.
    const isUnavailable = await this.#database.lacksRevision(GROUP_REVISION).catch(() => true)
    if (this.#next?.members === members) this.#next = undefined
    if (isUnavailable) return []
    try {
      return await this.#database.request('select resumable_bus.call_group($1)', [JSON.stringify(members)])
    } catch (error) {
      // The group may have committed, which each bus must find out from its log.
      if (classify(error) === 'unknown') throw error
      // One member may be the cause, as of a statement timeout.
      return []
    }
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
