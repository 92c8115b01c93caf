import type { CodedError } from '../util/errors.ts'

/** Why the database could not be opened or written to. */
export type SqliteBusErrorCode =
  /** Another process has it, or another connection of this one. */
  | 'file_in_use'
  /** It cannot grow: the disk is full, or a quota was reached. */
  | 'file_full'
  | 'file_read_only'
  /** It is no SQLite file, or its content does not hold together. */
  | 'file_damaged'
  /** A later version of this package has written it. */
  | 'file_too_new'
  /** It cannot be opened, read or written for another reason: see `cause`. */
  | 'file_unavailable'
  /** This runtime has no SQLite that can be loaded: pass `database`. */
  | 'sqlite_missing'

/** The database cannot be used. `cause` is the SQLite error, if any. */
export class SqliteBusError extends Error implements CodedError {
  readonly code: SqliteBusErrorCode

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
