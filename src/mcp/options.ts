/* The options of an event store, checked, with every default filled in. */

import { EventBus } from '../core/bus.ts'
import type { BusLike } from '../index.ts'
import { check, wrongType } from '../util/check.ts'
import { outOfRange } from '../util/errors.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { AgingBus } from './aging-bus.ts'
import { BusEventStore, type EventStore } from './store.ts'

/** A store in memory. Both caps bound everything that it keeps. */
export interface MemoryStoreOptions {
  /** Messages kept for replay, default 8000; more than 1,000,000 is lowered to that; 0 keeps none. */
  ringSize?: number | undefined
  /**
   * UTF-8 bytes of their JSON with its envelope, default 16 MiB; `Infinity` = no limit. A larger message empties the store.
   */
  maxBytes?: number | undefined
  /**
   * Milliseconds after which a message is no longer replayed, default never (0 or `Infinity`). Its memory is free after twice
   * as long at the latest.
   */
  ttlMs?: number | undefined
  /** Part of every ID; not empty. Default: random per store. */
  namespace?: string | undefined
  bus?: undefined
}

/** A store on a bus, which several stores may share. The options of the bus decide what is kept, and for how long. */
export interface BusStoreOptions {
  bus: BusLike
  /** Separates the messages of this store from those of others on the bus. Usually the ID of the session. Not empty. */
  namespace: string
  ringSize?: undefined
  maxBytes?: undefined
  ttlMs?: undefined
}

const STORE_RULES = {
  ringSize: { type: 'number', default: 8000, min: 0 },
  maxBytes: { type: 'number', default: 16_777_216 },
  ttlMs: { type: 'number', default: 0, min: 0 },
  namespace: { type: 'string' },
  bus: { type: 'object' },
} as const satisfies OptionRules<MemoryStoreOptions>

/** Options that only a store in memory has. */
const MEMORY_OPTIONS = ['ringSize', 'maxBytes', 'ttlMs'] as const

/**
 * An `EventStore` for `@modelcontextprotocol/sdk` 1.x and `@modelcontextprotocol/server` 2.x: one per transport, or one
 * `namespace` for each on a bus that they share.
 *
 * It serves protocol revisions up to 2025-11-25. Later ones have no `Last-Event-ID`, so their clients cannot resume a stream.
 *
 * Throws `TypeError` or `RangeError` for an invalid option: also for `ringSize`, `maxBytes` and `ttlMs` combined with `bus`, and for
 * `bus` without `namespace`.
 */
export function createEventStore(options: MemoryStoreOptions | BusStoreOptions = {}): EventStore {
  if (check('options', options, 'object').bus !== undefined) {
    for (const name of MEMORY_OPTIONS) {
      if (options[name] !== undefined) throw wrongType(name, 'omitted when bus is set', options[name])
    }
  }
  const { bus, namespace, ringSize, maxBytes, ttlMs } = readOptions(options, STORE_RULES)
  if (namespace === '') throw outOfRange('namespace must not be empty')
  if (bus === undefined) {
    // Each subscriber is a replay in progress, and only the transport starts one.
    const settings = { maxSubscribers: Infinity, ringSize, maxRingBytes: maxBytes }
    const ownBus = ttlMs > 0 && ttlMs < Infinity ? new AgingBus(settings, ttlMs) : new EventBus(settings)
    // The epoch is as random as a namespace has to be.
    return new BusEventStore(ownBus, namespace ?? ownBus.epoch)
  }
  if (typeof bus.subscribe !== 'function' || typeof bus.publish !== 'function') {
    throw wrongType('bus', 'a bus', bus)
  }
  return new BusEventStore(bus, check('namespace', options.namespace as string, 'string'))
}
