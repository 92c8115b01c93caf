import { now } from '../../util/timer.ts'
import type { ConcurrencyLimit } from '../log/requests/concurrency-limit.ts'
import type { Query } from './connection.ts'
import { concernsAllLogs } from './errors.ts'

const PAUSE_MS = 1000

/**
 * For background queries that every bus sends. Each failure costs a connection, so after one that concerns the whole database, the
 * queries of the next second get the same error without being sent.
 */
export function paced(query: Query, limit: ConcurrencyLimit): Query {
  let failure: { readonly error: unknown; readonly at: number } | undefined
  return (text, values) =>
    limit.run(async () => {
      if (failure && now() - failure.at < PAUSE_MS) throw failure.error
      try {
        return await query(text, values)
      } catch (error) {
        if (concernsAllLogs(error)) failure = { error, at: now() }
        throw error
      }
    })
}
