import { pause } from '../../util/timer.ts'
import { ConcurrencyLimit } from '../log/concurrency-limit.ts'
import type { Query } from './connection.ts'
import { closedError } from './errors.ts'

const PAUSE_MS = 1000
const MAX_RUNNING = 3

/**
 * For background queries that every bus sends. Each failure costs a connection, so a query that fails keeps its slot for a second.
 * The others wait and are never dropped, since the failure may concern only one log.
 */
export class PacedQueries {
  readonly #query: Query
  readonly #limit = new ConcurrencyLimit(MAX_RUNNING)

  constructor(query: Query) {
    this.#query = query
  }

  readonly query: Query = (text, values) =>
    new Promise((resolve, reject) => {
      const send = () =>
        this.#query(text, values).then(resolve, (error) => {
          reject(error)
          return pause(PAUSE_MS)
        })
      this.#limit.run(send).catch(reject)
    })

  /** Rejects the queries that have not been sent. */
  close(): void {
    this.#limit.rejectWaiting(closedError())
  }
}
