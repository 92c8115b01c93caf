/** The options of a bus on Redis, checked, with every default filled in. */

import type { BackendDiagnostic, Diagnostic } from '../core/diagnostics.ts'
import { checkStoredBusOptions, type EventBusOptions } from '../core/options.ts'
import { check, checkName, option } from '../util/check.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../util/misspelled-options.ts'
import { checkClient, keyPrefixOf, type RedisClient } from './client.ts'

/** Something that happened on a bus, or to its connection to Redis. */
export type RedisDiagnostic = Diagnostic | BackendDiagnostic

/** Has a method, because the type of a method accepts callbacks that were written for an `EventBus`. */
interface DiagnosticCallback {
  call(diagnostic: RedisDiagnostic): void
}

export interface RedisBusOptions extends Omit<EventBusOptions, 'epoch' | 'startAfterId' | 'onDiagnostic'> {
  /** See `EventBus`. Also called when Redis becomes unavailable or recovers. */
  onDiagnostic?: DiagnosticCallback['call'] | undefined
  /**
   * A `redis` 5+ or `ioredis` 5 or 6 client; cluster clients are not supported. It is duplicated for the two
   * connections that a process shares per server. No commands are sent on it, so it may be closed or busy.
   */
  client: RedisClient
  /**
   * The stream key, appended to the client's `keyPrefix` and to `prefix`. Buses with the same key share events across
   * all nodes.
   */
  key: string
  /** A prefix for every key. Default: none. */
  prefix?: string | undefined
  /** Milliseconds until the stream expires after its last bus closes; at least 3,000. Default: 0 (never). */
  ttlMs?: number | undefined
  /** Milliseconds after which a publish that Redis has not confirmed is rejected; default 10,000. 0 and `Infinity`: never. */
  timeoutMs?: number | undefined
}

const REDIS_OPTIONS: OptionNames<Omit<RedisBusOptions, keyof EventBusOptions>> = {
  client: true,
  key: true,
  prefix: true,
  ttlMs: true,
  timeoutMs: true,
}

export type CheckedRedisOptions = ReturnType<typeof checkRedisOptions>

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkRedisOptions(options: RedisBusOptions) {
  warnOfMisspelledOptions(options, REDIS_OPTIONS)
  const client = check('client', check('options', options, 'object').client, 'object')
  checkClient(client)
  checkName('key', options.key)
  const { epoch, startAfterId, ...shared } = checkStoredBusOptions(options)
  const ttlMs = option(options, 'ttlMs', 'number', 0, 0)
  return {
    ...shared,
    client,
    key: keyPrefixOf(client) + option(options, 'prefix', 'string', '') + options.key,
    // Redis has no `Infinity`, nor times that are longer than its clock.
    ttlMs: ttlMs > Number.MAX_SAFE_INTEGER ? 0 : ttlMs,
    timeoutMs: option(options, 'timeoutMs', 'number', 10_000, 0) || Infinity,
  }
}
