/**
 * The bus of `resumable-bus`, shared by several processes on a Redis Stream. Needs Redis 7 or later, one server with or without
 * replicas (not Redis Cluster), and a client of `redis` 5 or later or of `ioredis` 5 or 6.
 */

import type { AnyEvents, EventMap } from '../core/event.ts'
import { after } from '../util/timer.ts'
import { RedisBus } from './bus.ts'
import { BackendUnavailableError, errorCodeOf } from './errors.ts'
import { NodeLog } from './node-log.ts'
import { checkRedisOptions, type RedisBusOptions } from './options.ts'
import { SharedConnections } from './shared-connections.ts'

export type { RedisBus } from './bus.ts'
export type { RedisClient } from './client.ts'
export { BackendUnavailableError } from './errors.ts'
export type { RedisBusOptions, RedisDiagnostic } from './options.ts'

/**
 * Opens the bus for a key, creating its Redis stream if needed. All buses in a process share two connections per
 * server, duplicated from `client`. The client itself is not used.
 *
 * Rejects with a `TypeError` or `RangeError` for an invalid option, with `BackendUnavailableError`
 * (`code: 'backend_unavailable'`) if Redis does not respond within `timeoutMs`, and with the Redis error if the key
 * holds other data. A failed call holds no connection.
 */
export async function createRedisBus<Events extends EventMap<Events> = AnyEvents>(
  options: RedisBusOptions,
): Promise<RedisBus<Events>> {
  const checked = checkRedisOptions(options)
  const { client, timeoutMs } = checked
  const log = new NodeLog(checked, SharedConnections.of(client))
  let cancelTimeout = () => {}
  const timeout = new Promise<never>((_, reject) => {
    cancelTimeout = after(timeoutMs, () => reject(log.lastError), 'awaited')
  })
  try {
    await Promise.race([log.open(), timeout])
  } catch (error) {
    log.close()
    if (errorCodeOf(error) === 'WRONGTYPE') throw error
    throw new BackendUnavailableError('createRedisBus', timeoutMs, error)
  } finally {
    cancelTimeout()
  }
  return new RedisBus<Events>(checked, log)
}
