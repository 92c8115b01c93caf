import { draftOf } from '../core/draft.ts'
import { storedJsonOf } from '../log/entries.ts'
import { wrongType } from '../util/check.ts'
import { createError } from '../util/errors.ts'
import { explain } from './errors.ts'
import type { CheckedPostgresOptions } from './options.ts'

/**
 * A client of `pg`, an `EntityManager` or `QueryRunner` of TypeORM, or a transaction of pg-promise. With other libraries, call
 * `resumable_bus.publish` in SQL.
 */
export interface PostgresClient {
  /** Runs one statement with `$1` parameters, in the open transaction. May also resolve with the array of rows. */
  query(text: string, values: string[]): PromiseLike<{ rows: unknown[] }>
}

/** See `PostgresBus.publishIn`. An invalid event rejects, so that the caller does not commit without it. */
export async function publishIn(
  client: PostgresClient,
  input: unknown,
  { key, maxEventBytes, schemas }: CheckedPostgresOptions,
): Promise<boolean> {
  checkClient(client)
  const draft = draftOf(input, true, schemas)
  if (draft.id === undefined) {
    const { reason, issues } = draft
    const details = { type: TypeError, reason, ...(issues && { issues }) }
    throw createError('invalid_event', `the event was rejected: ${reason}`, details)
  }
  const json = storedJsonOf(draft, maxEventBytes)
  try {
    // A row or none, since the application may have its own parser for booleans.
    const result = await client.query('select where resumable_bus.stage($1, $2)', [key, json])
    // TypeORM and pg-promise resolve with the rows themselves.
    return (Array.isArray(result) ? result : result.rows).length > 0
  } catch (error) {
    throw explain(error)
  }
}

function checkClient(client: PostgresClient): void {
  // The `query` of Sequelize takes options instead of values. The statement would fail, and abort the transaction.
  if (typeof client?.query === 'function' && !('getQueryInterface' in client)) return
  const expected =
    'a client of pg, TypeORM or pg-promise (with other libraries, select resumable_bus.publish instead)'
  throw createError('invalid_client', wrongType('client', expected, client).message, { type: TypeError })
}
