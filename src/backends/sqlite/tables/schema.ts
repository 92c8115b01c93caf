/*
 * The schema, and the upgrade of files that an earlier release has written last. Seven tables, beside whatever else is in the database:
 *
 *     resumable_bus_file         one row: the version of the tables, and when they were last written
 *     resumable_bus_generation   one row, which earlier releases leave alone
 *     resumable_bus_logs         one row for each key
 *     resumable_bus_events       the events, as JSON: see rows.ts
 *     resumable_bus_keys         an index of their idempotency keys
 *     resumable_bus_states       what projections have made of them, and the positions of handlers
 *     resumable_bus_epochs       the earlier epochs of each log
 *
 * Every name has `main.`, since a temporary or attached table of the same name would match otherwise.
 */

import { firstIdOf, keyOf, splitRow } from './rows.ts'
import { EXPIRED_TIME, type Log, lastIdFrom, PLACES, type Tables } from './tables.ts'

/** Of the tables. A file with a higher one is refused. */
export const TABLES_VERSION = 1
/** In `has_times`. An earlier release replaces it, which shows that `first_id`, `live_id` and the index of keys are out of date. */
export const SHARED_FORMAT = 2

const TABLES = `
  CREATE TABLE IF NOT EXISTS main.resumable_bus_file (
    version INTEGER NOT NULL,
    -- 1: events may be written that are not on the disk yet, and would be lost with this run of the machine.
    unsynced INTEGER NOT NULL,
    -- Names the run of the machine.
    boot TEXT,
    -- How long that had lasted when this was written, and how old the file was: without the time between two runs.
    uptime_ms INTEGER NOT NULL,
    age_ms INTEGER NOT NULL
  ) STRICT;
  CREATE TABLE IF NOT EXISTS main.resumable_bus_logs (
    log INTEGER PRIMARY KEY,
    key TEXT NOT NULL UNIQUE,
    epoch TEXT NOT NULL,
    has_ended INTEGER NOT NULL DEFAULT 0,
    ttl_ms INTEGER NOT NULL DEFAULT 0,
    -- The age of the file at which the log goes. Open buses postpone it. NULL: it stays.
    expires_at INTEGER
  ) STRICT;
  CREATE INDEX IF NOT EXISTS main.resumable_bus_expiry ON resumable_bus_logs (expires_at) WHERE expires_at IS NOT NULL;
  CREATE TABLE IF NOT EXISTS main.resumable_bus_events (
    -- Of the log's number and the id of the last of these events: see placeOf.
    place INTEGER PRIMARY KEY,
    -- One event or several with consecutive ids, as an array.
    json TEXT NOT NULL
  ) STRICT;
  CREATE TABLE IF NOT EXISTS main.resumable_bus_states (
    log INTEGER NOT NULL,
    name TEXT NOT NULL,
    -- The last event that is in it.
    last_id INTEGER NOT NULL,
    json TEXT NOT NULL,
    PRIMARY KEY (log, name)
  ) STRICT;
  CREATE TABLE IF NOT EXISTS main.resumable_bus_epochs (
    log INTEGER NOT NULL,
    epoch TEXT NOT NULL,
    -- The last event of that epoch that the log has kept. NULL until the log is next opened.
    last_id INTEGER,
    PRIMARY KEY (log, epoch)
  ) STRICT, WITHOUT ROWID;
`

/**
 * The columns for `maxAgeMs`. Earlier releases name the columns that they use, so the version stays the same. Times are `Date.now()`.
 *
 * - `has_times`: an earlier release resets it by replacing the row, which shows that events may lack their time.
 * - `max_age_ms`: the limit of the log, or 0.
 * - `due_at`: when to look for expired events.
 * - `published_at`: the time of a row's first event. NULL if the log had no limit.
 */
const AGE_COLUMNS = `
  ALTER TABLE main.resumable_bus_file ADD COLUMN has_times INTEGER;
  ALTER TABLE main.resumable_bus_logs ADD COLUMN max_age_ms INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE main.resumable_bus_logs ADD COLUMN due_at INTEGER;
  ALTER TABLE main.resumable_bus_events ADD COLUMN published_at INTEGER;
  CREATE INDEX main.resumable_bus_due ON resumable_bus_logs (due_at) WHERE due_at IS NOT NULL;
`

/**
 * The columns for buses without a `ringSize`. `ring_size` is 0 unless it exceeds the default, and NULL if only earlier releases have opened
 * the log. `max_ring_bytes` is NULL for no limit.
 */
const RING_COLUMNS = `
  ALTER TABLE main.resumable_bus_logs ADD COLUMN ring_size INTEGER;
  ALTER TABLE main.resumable_bus_logs ADD COLUMN max_ring_bytes INTEGER;
`

/** The oldest event that a log has held for a stored state, and since when, as `Date.now()`. */
const HOLD_COLUMNS = `
  ALTER TABLE main.resumable_bus_logs ADD COLUMN held_id INTEGER;
  ALTER TABLE main.resumable_bus_logs ADD COLUMN held_since INTEGER;
`

/**
 * For several processes. `generation` grows whenever logs are deleted or get new epochs, and `seed` decides the epochs of new logs.
 * It changes when a log is deleted, even by hand, so that its key does not get the same epoch again.
 * The events from `first_id` on are stored. Those before `live_id` have expired, and are held for a projection. `lost_holds` is
 * the JSON of `LostHolds`, and `batch` is described in rows.ts.
 */
const SHARED_COLUMNS = `
  ALTER TABLE main.resumable_bus_file ADD COLUMN boot_time INTEGER;
  ALTER TABLE main.resumable_bus_logs ADD COLUMN first_id INTEGER NOT NULL DEFAULT 1;
  ALTER TABLE main.resumable_bus_logs ADD COLUMN live_id INTEGER NOT NULL DEFAULT 1;
  ALTER TABLE main.resumable_bus_logs ADD COLUMN lost_holds TEXT;
  ALTER TABLE main.resumable_bus_events ADD COLUMN batch TEXT;
  CREATE TABLE main.resumable_bus_generation (generation INTEGER NOT NULL, seed TEXT NOT NULL) STRICT;
  CREATE TRIGGER main.resumable_bus_deleted_log AFTER DELETE ON resumable_bus_logs
    BEGIN UPDATE resumable_bus_generation SET seed = hex(randomblob(16)); END;
  CREATE TABLE main.resumable_bus_keys (
    log INTEGER NOT NULL,
    key TEXT NOT NULL,
    id INTEGER NOT NULL,
    PRIMARY KEY (log, key)
  ) STRICT, WITHOUT ROWID;
  CREATE INDEX main.resumable_bus_key_ids ON resumable_bus_keys (log, id);
`

/**
 * The first ID of the oldest row that is newer than `time`, or NULL. The log may have gone round in its places, so either half may have
 * that row. A tombstone stands for the ID after its own.
 */
function firstIdAfter(time: number): string {
  const inHalf = (start: number): string => `coalesce((
    SELECT CAST(ltrim(substr(json, 1, 30), '[{"id:' || char(10)) AS INTEGER)
      + (octet_length(json) < 60 AND json GLOB '*,"type":"","deleted":true}]')
    FROM main.resumable_bus_events
    WHERE place >= log * ${PLACES} + ${start} AND place < log * ${PLACES} + ${start + PLACES / 2} AND coalesce(published_at, 0) > ${time}
    ORDER BY place LIMIT 1), 1e18)`
  return `nullif(min(${inHalf(0)}, ${inHalf(PLACES / 2)}), 1e18)`
}

/** Earlier releases derive both from the rows. A damaged row gives no ID, and the log is then taken to be in its first round. */
const FIRST_ID = `max(coalesce(${firstIdAfter(EXPIRED_TIME - 1)}, 1), 1)`
const LIVE_ID = `coalesce(${firstIdAfter(EXPIRED_TIME)}, ${lastIdFrom(FIRST_ID)} + 1)`

function hasColumn({ connection }: Tables, table: string, column: string): boolean {
  const columns = connection.all<{ name: string }>(`PRAGMA main.table_info(resumable_bus_${table})`)
  return columns.some(({ name }) => name === column)
}

/** Adds what the file lacks, and leaves its events as they are. Call it in a transaction. `age` is that of the file. */
export function upgrade(tables: Tables, age: number): void {
  const { connection } = tables
  connection.exec(TABLES)
  if (!hasColumn(tables, 'file', 'has_times')) connection.exec(AGE_COLUMNS)
  if (!hasColumn(tables, 'logs', 'ring_size')) connection.exec(RING_COLUMNS)
  if (!hasColumn(tables, 'logs', 'held_id')) connection.exec(HOLD_COLUMNS)
  if (!hasColumn(tables, 'logs', 'first_id')) connection.exec(SHARED_COLUMNS)
  connection.exec(`
    INSERT INTO main.resumable_bus_generation SELECT 0, hex(randomblob(16)) WHERE NOT EXISTS (SELECT 1 FROM main.resumable_bus_generation);
    DELETE FROM main.resumable_bus_keys;
    UPDATE main.resumable_bus_logs SET first_id = ${FIRST_ID}, live_id = max(live_id, ${LIVE_ID});
    UPDATE main.resumable_bus_logs SET due_at = 0 WHERE max_age_ms > 0;
    UPDATE main.resumable_bus_logs SET expires_at = ttl_ms + ${age} WHERE ttl_ms > 0 AND expires_at IS NULL`)
  for (const number of tables.logNumbers('true')) {
    const log = tables.logOf(number)
    const sql = 'UPDATE main.resumable_bus_epochs SET last_id = ? WHERE log = ? AND last_id IS NULL'
    connection.run(sql, log.lastId, number)
    if (tables.mayHaveKeys(log)) indexKeys(tables, log)
  }
}

function indexKeys(tables: Tables, log: Log): void {
  for (const row of tables.rows(log, 0, log.lastId)) {
    for (const [at, text] of splitRow(row).entries()) {
      const key = keyOf(text)
      if (key) tables.insertKey(log, key, firstIdOf(row.json) + at)
    }
  }
}

/** For a reader that must not upgrade the file: rewrites a query so that it sees the tables as `upgrade` would leave them. */
export function upgradedView(tables: Tables): (sql: string) => string {
  const orNull = (table: string, ...columns: string[]): string =>
    columns.map((column) => (hasColumn(tables, table, column) ? column : `NULL AS ${column}`)).join(', ')
  const events = `(SELECT place, json, ${orNull('events', 'published_at', 'batch')} FROM main.resumable_bus_events)`
  const logs = `(SELECT log, key, epoch, has_ended, ttl_ms, expires_at, ${FIRST_ID} AS first_id, ${LIVE_ID} AS live_id,
    ${orNull('logs', 'max_age_ms', 'due_at', 'ring_size', 'max_ring_bytes', 'lost_holds')} FROM main.resumable_bus_logs)`
  const empty =
    '(SELECT NULL AS log, NULL AS key, NULL AS id, NULL AS name, NULL AS epoch, NULL AS last_id, NULL AS json WHERE 0)'
  const missing = ['keys', 'states', 'epochs'].filter((table) => !hasColumn(tables, table, 'log'))
  return (sql) =>
    missing
      .reduce((text, table) => text.replaceAll(`main.resumable_bus_${table}`, empty), sql)
      .replaceAll('main.resumable_bus_logs', logs)
      .replaceAll('main.resumable_bus_events', events)
}
