/**
 * The bus of `resumable-bus`, shared by several processes on a Redis Stream. Needs Redis 7 or later or Valkey, as a single server,
 * with Sentinel or as a Cluster, and a client of `redis` or `ioredis` 5 or later.
 */

import type { AnyEvents, EventMap } from '../core/event.ts'
import { createLogBus, type LogBus } from '../log/bus.ts'
import type { LogDiagnostic } from '../log/options.ts'
import { checkRedisOptions, type RedisBusOptions } from './options.ts'
import { RedisLog } from './redis-log.ts'

export { BackendUnavailableError } from '../log/errors.ts'
export type { RedisClient } from './client.ts'
export type { RedisBusOptions } from './options.ts'

export type RedisBus<Events extends EventMap<Events> = AnyEvents> = LogBus<Events>

/** Something that happened on a bus, or to its connection to Redis. */
export type RedisDiagnostic = LogDiagnostic

/**
 * Opens the bus for a key, creating its Redis stream if needed. All buses in a process share two connections per
 * server, duplicated from `client`. The client itself is not used.
 *
 * Rejects with a `TypeError` or `RangeError` for an invalid option, and with `BackendUnavailableError`
 * (`code: 'backend_unavailable'`) if Redis does not respond within `timeoutMs`. Rejects without waiting with the codes
 * `invalid_key`, `key_conflict`, `permission_denied` and `backend_unsupported`. A failed call holds no connection.
 */
export async function createRedisBus<Events extends EventMap<Events> = AnyEvents>(
  options: RedisBusOptions,
): Promise<RedisBus<Events>> {
  return createLogBus<Events>(new RedisLog(checkRedisOptions(options)), options)
}
