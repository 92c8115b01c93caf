import type { Query } from './connection.ts'
import { PostgresRefusal, sqlStateOf } from './errors.ts'
import sql from './schema.sql'

/**
 * Installs the schema `resumable_bus`, for migration tools. It is one statement without parameters, which can run inside or
 * outside a transaction and does nothing if the schema is installed.
 */
export const POSTGRES_SCHEMA_SQL: string = sql

const SCHEMA_VERSION = 1

/** Whether a query failed because the schema, or a part of it, does not exist. */
export function isSchemaMissing(error: unknown): boolean {
  return ['3F000', '42883', '42P01'].includes(sqlStateOf(error))
}

/** Rejects with `code: 'schema_too_new'`, or with an error for which `isSchemaMissing` holds. */
export async function checkSchema(query: Query): Promise<void> {
  const [[version] = []] = await query('select resumable_bus.version()')
  if (Number(version) <= SCHEMA_VERSION) return
  throw new PostgresRefusal(
    'schema_too_new',
    `the schema resumable_bus has version ${version}, but this package supports ${SCHEMA_VERSION}: upgrade resumable-bus`,
  )
}

/** Installs the schema if it is missing, and starts new epochs if the data was restored or a standby was promoted. */
export async function prepareSchema(query: Query): Promise<void> {
  try {
    await checkSchema(query)
  } catch (error) {
    if (!isSchemaMissing(error)) throw error
    await query(sql)
    // A later version may have won the race.
    await checkSchema(query)
  }
  await query('select resumable_bus.connect()')
}
