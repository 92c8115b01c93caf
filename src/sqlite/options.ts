/* The options of a bus in a file, checked, with every default filled in. */

import type { BackendDiagnostic, BackendDiagnosticCallback, Diagnostic } from '../core/diagnostics.ts'
import { checkStoredBusOptions, type EventBusOptions } from '../core/options.ts'
import { checkName, wrongType } from '../util/check.ts'
import { invalidArgument, outOfRange } from '../util/errors.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { checkDatabase, type SqliteDatabase } from './database.ts'
import type { Durability } from './event-file.ts'

/** Something that happened on a bus, or to its file. */
export type SqliteDiagnostic = Diagnostic | BackendDiagnostic

export interface SqliteBusOptions extends Omit<EventBusOptions, 'epoch' | 'startAfterId' | 'onDiagnostic'> {
  /** See `EventBus`. Also called when writing published events fails or recovers. */
  onDiagnostic?: BackendDiagnosticCallback | undefined
  /** Path to the database file, which is created if needed. Opened with `node:sqlite` or `bun:sqlite`. */
  file?: string | undefined
  /**
   * Alternative to `file`: an open `node:sqlite`, `better-sqlite3`, `libsql` or `bun:sqlite` database. Close it
   * yourself after closing its last bus.
   */
  database?: SqliteDatabase | undefined
  /** The name of the bus in the file. Buses with the same key are one bus. */
  key: string
  /** Milliseconds until a key's events expire after its last bus closes. Default: 0 (never). */
  ttlMs?: number | undefined
  /**
   * `'process'` (default): events survive a process crash. After a machine crash, the latest events may be lost and the
   * epoch changes. `'machine'`: events survive both, but every transaction waits for the disk, for all buses in the
   * file.
   */
  durability?: Durability | undefined
}

const SQLITE_RULES = {
  file: { type: 'string' },
  database: {},
  key: {},
  ttlMs: { type: 'number', default: 0, min: 0 },
  durability: { type: 'string', default: 'process', oneOf: ['process', 'machine'] },
} as const satisfies OptionRules<Omit<SqliteBusOptions, keyof EventBusOptions>>

export type CheckedSqliteOptions = ReturnType<typeof checkSqliteOptions>

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkSqliteOptions(options: SqliteBusOptions) {
  const { file, database, key, ttlMs, durability } = readOptions(options, SQLITE_RULES)
  checkName('key', key)
  if (database !== undefined) {
    checkDatabase(database)
    if (file !== undefined) throw wrongType('file', 'omitted when database is set', file)
  } else if (!file) throw invalidArgument('file must be a file path, or database must be an open database')
  else if (file.startsWith('file:')) {
    throw outOfRange('file must be a path, not a URL: convert it with fileURLToPath from node:url')
  }
  return {
    bus: checkStoredBusOptions(options),
    source: (database ?? file) as SqliteDatabase | string,
    key,
    ttlMs: ttlMs > Number.MAX_SAFE_INTEGER / 2 ? 0 : ttlMs,
    durability,
  } as const
}
