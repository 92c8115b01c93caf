import type { CodedError } from '../../util/errors.ts'

/**
 * Why the database could not be opened or written to.
 *
 * - `'file_in_use'`: another process or connection has it open, or `database` has an open transaction or iterator.
 * - `'file_full'`: the disk is full, or a quota was reached.
 * - `'file_read_only'`: this process may not write to it.
 * - `'file_damaged'`: it is not a SQLite database, or its events are unreadable.
 * - `'file_too_new'`: a later version of this package wrote it.
 * - `'file_unavailable'`: any other failure, such as a missing directory. See `cause`.
 * - `'sqlite_missing'`: the runtime has no built-in SQLite. Pass `database`.
 */
export type SqliteBusErrorCode =
  | 'file_in_use'
  | 'file_full'
  | 'file_read_only'
  | 'file_damaged'
  | 'file_too_new'
  | 'file_unavailable'
  | 'sqlite_missing'

/**
 * The database cannot be used. `createSqliteBus` throws it; once a bus is open, it is the `error` of the diagnostics
 * `event_rejected` and `backend_unavailable`. `cause` is the error of the SQLite library, if any.
 */
export class SqliteBusError extends Error implements CodedError {
  /** What went wrong. Check it instead of using `instanceof`, since the ESM and CommonJS builds have separate classes. */
  readonly code: SqliteBusErrorCode

  /** @internal The bus creates these errors. Check `code` to recognize one. */
  constructor(code: SqliteBusErrorCode, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    this.name = 'SqliteBusError'
    this.code = code
  }
}

interface Reason {
  readonly code: SqliteBusErrorCode
  /** The result codes of SQLite, which libraries pass on as names, as numbers, or both; and those of the system. */
  readonly names: RegExp
  readonly numbers: readonly number[]
  readonly text: string
}

const REASONS: readonly Reason[] = [
  {
    code: 'file_in_use',
    names: /^SQLITE_(BUSY|LOCKED)/,
    numbers: [5, 6],
    text: 'is in use. Only one process can open it at a time; to share a bus between processes, use resumable-bus/redis',
  },
  {
    code: 'file_full',
    names: /^(SQLITE_FULL|ENOSPC|EDQUOT)/,
    numbers: [13],
    text: 'cannot grow: the disk is full, or a quota was reached',
  },
  {
    code: 'file_read_only',
    // 3850, SQLITE_IOERR_LOCK: a file in WAL mode that this user may only read.
    names: /^(SQLITE_(READONLY|PERM|IOERR_LOCK)|EACCES|EPERM|EROFS)/,
    numbers: [3, 8, 3850],
    text: 'cannot be written to',
  },
  {
    code: 'file_damaged',
    names: /^SQLITE_(CORRUPT|NOTADB)/,
    numbers: [11, 26],
    text: 'is corrupt or is not a SQLite database',
  },
]

/** For a transaction of the user that is open: whatever is written in it is gone if that is rolled back. */
export function transactionError(name: string): SqliteBusError {
  return new SqliteBusError(
    'file_in_use',
    `${name} has a transaction or an iterator open, which must end first`,
  )
}

/** Whether a transaction or a statement on the same connection caused the error. Only the messages tell. */
export function isConnectionBusy(error: unknown): boolean {
  return /within a transaction|statements in progress|table is locked|connection is busy/.test(String(error))
}

/** Whether a value exceeds SQLite's length limit, which says nothing about the file. */
export function isTooLarge(error: unknown): boolean {
  return /too big/.test(String(error))
}

/** Turns what an SQLite library threw into our error. `name` is what the user calls the file. */
export function errorOf(error: unknown, name: string): SqliteBusError {
  if (error instanceof SqliteBusError) return error
  if (isConnectionBusy(error)) return transactionError(name)
  const { code, errcode, rawCode, errno } = Object(error) as Record<string, unknown>
  const extended = Number(errcode ?? rawCode ?? errno)
  const plain = extended & 0xff
  const reason = REASONS.find(
    ({ code: own, names, numbers }) =>
      names.test(String(code)) ||
      numbers.includes(extended) ||
      numbers.includes(plain) ||
      // SQLite has read something, but not the JSON that was written.
      (own === 'file_damaged' && error instanceof SyntaxError),
  )
  return reason
    ? new SqliteBusError(reason.code, `${name} ${reason.text}`, error)
    : new SqliteBusError('file_unavailable', `${name} cannot be used; see error.cause`, error)
}
