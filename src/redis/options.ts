/* The options of a bus on Redis, checked, with every default filled in. */

import { effectiveTtl, TTL_RULE } from '../log/expiry.ts'
import { checkPrefixedKey } from '../log/keys.ts'
import { checkLogOptions, type LogBusOptions } from '../log/options.ts'
import { outOfRange } from '../util/errors.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { checkClient, keyPrefixOf, type RedisClient } from './client.ts'
import { isReservedKey } from './states.ts'

export interface RedisBusOptions extends LogBusOptions {
  /**
   * A client of `redis` or `ioredis` 5 or later, for a single server, Sentinel or a Cluster. Its settings are copied for the
   * connections that a process shares, so it may be closed or busy. The bus stays in the database that the client has selected
   * now. To learn that, a connected client of `redis` is sent one `CLIENT INFO`.
   */
  client: RedisClient
  /**
   * The stream key, appended to the client's `keyPrefix` and to `prefix`. Buses with the same key share events across
   * all processes. At most 65,536 characters of valid Unicode.
   */
  key: string
  /** A prefix for every key. Default: none. */
  prefix?: string | undefined
  /**
   * Milliseconds until the stream expires after its last bus closes; at least 3,000. Default: 0 (never). An open bus renews it
   * three times per period, even without readers, so a short one costs commands for every open bus.
   */
  ttlMs?: number | undefined
}

const REDIS_RULES = {
  client: { type: 'object', required: true },
  key: {},
  prefix: { type: 'string', default: '' },
  ttlMs: TTL_RULE,
} as const satisfies OptionRules<Omit<RedisBusOptions, keyof LogBusOptions>>

const MAX_KEY_LENGTH = 65_536

export type CheckedRedisOptions = ReturnType<typeof checkRedisOptions>

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkRedisOptions(options: RedisBusOptions) {
  const { client, key, prefix, ttlMs } = readOptions(options, REDIS_RULES)
  checkClient(client)
  return {
    client,
    key: checkPrefixedKey('key', key, keyPrefixOf(client) + prefix, checkKeyLimits),
    ttlMs: effectiveTtl(ttlMs),
    checkIntervalMs: checkLogOptions(options).checkIntervalMs,
  }
}

function checkKeyLimits(key: string): void {
  if (key.length > MAX_KEY_LENGTH) throw outOfRange(`key must have at most ${MAX_KEY_LENGTH} characters`)
  if (isReservedKey(key))
    throw outOfRange('key must not end in :states{…}, which is reserved for stored states')
}
