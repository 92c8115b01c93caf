/*
 * The bus of `resumable-bus`, shared by several processes in PostgreSQL 15 or later. An event can be part of the transaction that
 * it reports. Needs a `Pool` of `pg`.
 */

import { reportOnce } from '../core/bus-hooks.ts'
import type { AnyEvents, EventMap, PublishInput } from '../core/event.ts'
import { createLogBus, type LogBus } from '../log/bus.ts'
import type { LogDiagnostic } from '../log/options.ts'
import { checkPostgresOptions, type PostgresBusOptions } from './options.ts'
import { PostgresLog } from './postgres-log.ts'
import { type PostgresClient, publishIn } from './publish-in.ts'

export { BackendUnavailableError } from '../log/errors.ts'
export type { PostgresBusOptions } from './options.ts'
export type { PostgresPool } from './pool.ts'
export type { PostgresClient } from './publish-in.ts'
export { POSTGRES_SCHEMA_SQL } from './schema.ts'

export interface PostgresBus<Events extends EventMap<Events> = AnyEvents> extends LogBus<Events> {
  /**
   * Adds an event to the transaction that is open on `client`. Subscribers in every process receive it if and only if that
   * transaction commits. It gets its ID at the commit, and works even if this bus is closed or disconnected.
   *
   * Resolves with true, or with false if the log has ended. An event is also dropped if the log ends before the commit.
   *
   * Rejects without sending a query if `client` is not supported (`code: 'invalid_client'`), if `publish` would refuse the input
   * (`code: 'invalid_event'`) and above `maxEventBytes` (`code: 'event_too_large'`). Also rejects with any error of the query.
   */
  publishIn(client: PostgresClient, input: PublishInput<Events>): Promise<boolean>
}

/** Something that happened on a bus, or to its connection to PostgreSQL. */
export type PostgresDiagnostic = LogDiagnostic

/**
 * Opens the bus for a key, installing or upgrading the schema `resumable_bus` if needed. All buses in a process share one
 * listening connection and up to four for queries, opened with the settings of `pool`. The pool itself is not used.
 *
 * Rejects with a `TypeError` or `RangeError` for an invalid option, and with `BackendUnavailableError`
 * (`code: 'backend_unavailable'`) if PostgreSQL does not respond within `timeoutMs`. Rejects without waiting with the codes
 * `invalid_key`, `permission_denied`, `database_not_found`, `schema_too_new` and `backend_unsupported`. A failed call holds
 * no connection.
 */
export async function createPostgresBus<Events extends EventMap<Events> = AnyEvents>(
  options: PostgresBusOptions,
): Promise<PostgresBus<Events>> {
  const checked = checkPostgresOptions(options)
  const log = new PostgresLog(checked)
  const bus = await createLogBus<Events>(log, options)
  for (const warning of log.takeWarnings()) reportOnce(bus, warning)
  return Object.assign(bus, {
    publishIn: (client: PostgresClient, input: PublishInput<Events>) => publishIn(client, input, checked),
  })
}
