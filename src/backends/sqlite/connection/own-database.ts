/*
 * The connection for the option `file`. A file with other tables is the app's database, which another SQLite library of this process may
 * have open. File locks belong to the process, so closing our connection would release that library's locks and delete its WAL.
 * Such a connection therefore stays open.
 */

import { SqliteBusError } from '../errors.ts'
import { fileId, openFile, type SqliteDatabase } from './database.ts'

/** Litestream adds two tables to the files that it replicates. */
const OTHER_TABLES = `SELECT 1 FROM main.sqlite_schema WHERE type = 'table'
  AND name NOT GLOB 'resumable_bus_*' AND name NOT GLOB 'sqlite_*' AND name NOT GLOB '_litestream_*' LIMIT 1`

/** By file ID. */
const keptOpen = /* @__PURE__ */ new Map<string | undefined, SqliteDatabase>()

export function openOwnDatabase(path: string): SqliteDatabase {
  const id = fileId(path)
  const database = keptOpen.get(id) ?? openFile(path)
  keptOpen.delete(id)
  return database
}

/** Throws `SqliteBusError` for the app's database, and what the library throws. */
export function checkOwnDatabase(database: SqliteDatabase, name: string): void {
  if (!hasOtherTables(database)) return
  throw new SqliteBusError(
    'file_unavailable',
    `${name} has tables of your own. Pass your connection to it as database, or choose another file`,
  )
}

/** `id` names the file, unless that is in memory. `isInUse`: another library is known to have it open. */
export function closeOwnDatabase(database: SqliteDatabase, id: string | undefined, isInUse: boolean): void {
  try {
    if (id && (isInUse || hasOtherTables(database))) return void keptOpen.set(id, database)
  } catch {
    // The file is damaged, or another process keeps it locked.
  }
  database.close()
}

function hasOtherTables(database: SqliteDatabase): boolean {
  const statement = database.prepare(OTHER_TABLES)
  try {
    return statement.all().length > 0
  } finally {
    statement.finalize?.()
  }
}
