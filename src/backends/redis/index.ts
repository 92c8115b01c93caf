/*
 * The bus of `resumable-bus`, shared by several processes on a Redis Stream. Needs Redis 7 or later or Valkey, as a single server,
 * with Sentinel or as a Cluster, and a client of `redis` or `ioredis`.
 */

import { reportOnce } from '../../bus-internals/hub-of.ts'
import type { AnyEvents, EventMap } from '../../core/api/event.ts'
import type { SchemaOptions } from '../../core/api/schemas.ts'
import { createLogBus, type LogBus } from '../log/bus.ts'
import type { LogDiagnostic } from '../log/options.ts'
import { checkRedisOptions, type RedisBusOptions } from './options.ts'
import { RedisLog } from './redis-log.ts'

export { BackendUnavailableError } from '../log/errors.ts'
export type { RedisClient } from './client.ts'
export type { RedisBusOptions } from './options.ts'

/**
 * A bus on a Redis stream, shared by all processes that open the same key. The API is that of `EventBus`, except that `publish`,
 * `trim`, `end` and `close` return promises.
 */
export type RedisBus<
  Events extends EventMap<Events> = AnyEvents,
  Inputs extends EventMap<Inputs> = Events,
> = LogBus<Events, Inputs>

/**
 * What `onDiagnostic` receives: the diagnostics of `EventBus`, and `backend_unavailable` and `backend_available` once per outage.
 * The warnings `pubsub_unavailable` and `database_unknown` arrive as the `error` of a `callback_error`.
 */
export type RedisDiagnostic = LogDiagnostic

/**
 * Opens the bus for a key, creating its Redis stream if needed, unless `readOnly` is set. Requires Redis 7 or later, or Valkey. Buses
 * with the same `client` share two connections per server, duplicated from it. Await `close()` before the process exits, or pending events
 * are lost.
 *
 * Rejects with a `TypeError` or `RangeError` (`code: 'invalid_argument'`) for an invalid option, and with `BackendUnavailableError`
 * (`code: 'backend_unavailable'`) if Redis does not respond within `timeoutMs`. Rejects without waiting with the codes
 * `invalid_key`, `key_conflict`, `permission_denied` and `backend_unsupported`. A failed call holds no connection.
 *
 * @example
 * ```ts
 * import { createClient } from 'redis'
 * import { serveSse } from 'resumable-bus/node'
 * import { createRedisBus } from 'resumable-bus/redis'
 *
 * const client = createClient({ url: process.env.REDIS_URL ?? 'redis://127.0.0.1:6379' }) // need not be connected
 * const room = await createRedisBus({ client, key: 'room:42', onDiagnostic: console.warn })
 * server.on('request', (req, res) => serveSse(room, req, res))
 * await room.publish({ type: 'progress', data: { step: 1 } })
 * ```
 */
export async function createRedisBus<
  Events extends EventMap<Events> = AnyEvents,
  Inputs extends EventMap<Inputs> = Events,
>(options: RedisBusOptions & SchemaOptions<Events, Inputs>): Promise<RedisBus<Events, Inputs>> {
  const log = new RedisLog(checkRedisOptions(options))
  const bus = await createLogBus<Events, Inputs>(log, options)
  for (const warning of log.takeWarnings()) reportOnce(bus, warning)
  return bus
}
