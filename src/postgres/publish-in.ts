import { draftOf } from '../core/draft.ts'
import { storedJsonOf } from '../log/entries.ts'
import { wrongType } from '../util/check.ts'
import { explain } from './errors.ts'
import type { CheckedPostgresOptions } from './options.ts'

/** A client of `pg`, usually with an open transaction. */
export interface PostgresClient {
  query(text: string, values: string[]): PromiseLike<{ rows: unknown[] }>
}

/** See `PostgresBus.publishIn`. An invalid event rejects, so that the caller does not commit without it. */
export async function publishIn(
  client: PostgresClient,
  input: unknown,
  { key, maxEventBytes }: CheckedPostgresOptions,
): Promise<boolean> {
  if (typeof client?.query !== 'function') {
    throw wrongType(
      'client',
      'a client of pg (in an ORM transaction, select resumable_bus.publish instead)',
      client,
    )
  }
  const draft = draftOf(input, true)
  if (draft.id === undefined) {
    const { reason } = draft
    throw Object.assign(new TypeError(`the event was rejected: ${reason}`), { code: 'invalid_event', reason })
  }
  const json = storedJsonOf(draft, maxEventBytes)
  try {
    // A row or none, since the application may have its own parser for booleans.
    const { rows } = await client.query('select where resumable_bus.stage($1, $2)', [key, json])
    return rows.length > 0
  } catch (error) {
    throw explain(error)
  }
}
