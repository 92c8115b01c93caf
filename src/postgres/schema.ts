import type { Query } from './connection.ts'
import { PostgresRefusal, sqlStateOf, type Warning, warning } from './errors.ts'
import sql from './schema.sql'

/**
 * Installs or upgrades the schema `resumable_bus`, for migration tools. It is one statement without parameters, which can run
 * inside or outside a transaction and does nothing if the schema is up to date.
 */
export const POSTGRES_SCHEMA_SQL: string = sql

/** See the header of schema.sql. */
const SCHEMA_VERSION = 1
const SCHEMA_REVISION = 2

const VERSION_SQL =
  "select resumable_bus.version(), substring(obj_description('resumable_bus.version'::regproc, 'pg_proc') from '^revision ([0-9]+)')"

export interface SchemaState {
  /** The notification channel. Empty on a standby, and until `prepareSchema` has handled a restore or promotion. */
  readonly channel: string
  /** The schema has an earlier revision, and lacks the functions that were added since. */
  readonly isOutdated: boolean
}

/** Whether a query failed because the schema, or a part of it, does not exist. */
export function isSchemaMissing(error: unknown): boolean {
  return ['3F000', '42883', '42P01'].includes(sqlStateOf(error))
}

/** Rejects with `code: 'schema_too_new'`, or with an error for which `isSchemaMissing` holds. */
export async function readSchemaState(query: Query): Promise<SchemaState> {
  const [row = []] = await query(`${VERSION_SQL}, resumable_bus.channel()`)
  return { isOutdated: checkVersion(row), channel: row[2] ?? '' }
}

/**
 * Installs or upgrades the schema, and starts new epochs if the data was restored or a standby was promoted. Resolves with a
 * warning if the schema works only with limitations.
 */
export async function prepareSchema(query: Query): Promise<Warning | undefined> {
  const needsUpgrade = await isOutdated(query).catch(async (error) => {
    if (!isSchemaMissing(error)) throw error
    await query(sql)
    // Another version may have won the race.
    return isOutdated(query)
  })
  const outdated = needsUpgrade ? await upgrade(query) : undefined
  await query('select resumable_bus.connect()')
  if (outdated) return outdated
  const rows = await query('select where resumable_bus.detects_restores()')
  if (rows.length > 0) return undefined
  return warning(
    'restore_detection_unavailable',
    'this server withholds its WAL functions, so clients may miss events without notice after a restore or failover. ' +
      'Run select resumable_bus.reset_epochs() after each',
  )
}

/** Calls only `version`, since a later version may lack any other function. */
async function isOutdated(query: Query): Promise<boolean> {
  const [row = []] = await query(VERSION_SQL)
  return checkVersion(row)
}

/** Takes a row of `VERSION_SQL`, and returns whether the schema is outdated. Revision 1 has null there. */
function checkVersion([version, revision]: readonly string[]): boolean {
  if (Number(version) <= SCHEMA_VERSION) return Number(revision ?? 1) < SCHEMA_REVISION
  throw new PostgresRefusal(
    'schema_too_new',
    `the schema resumable_bus has version ${version}, but this package supports ${SCHEMA_VERSION}: upgrade resumable-bus`,
  )
}

/** An outdated schema still works, so a failed upgrade resolves with a warning. */
async function upgrade(query: Query): Promise<Warning | undefined> {
  const cause = await query(sql).then(
    () => undefined,
    (error: unknown) => error,
  )
  if (!(await isOutdated(query))) return undefined
  return warning(
    'schema_outdated',
    'the schema resumable_bus is outdated, and this process could not upgrade it. Run POSTGRES_SCHEMA_SQL as its owner',
    cause,
  )
}
