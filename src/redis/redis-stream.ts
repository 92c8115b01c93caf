/** The stream of one bus: the commands to Redis, and its answers. Whatever must happen in one step is in the Lua scripts. */

import { draftOf, type Rejection, rejection } from '../core/draft.ts'
import { stamp } from '../core/encoding-cache.ts'
import type { BusEvent } from '../core/event.ts'
import { freshEpoch } from '../core/options.ts'
import type { PlacedSnapshot } from '../core/snapshot.ts'
import { readCursor } from '../protocol/cursor.ts'
import { MAX_STATE_DEPTH, toJson } from '../util/json-depth.ts'
import type { EpochBounds } from './event-window.ts'
import type { CheckedRedisOptions } from './options.ts'
import { PageSize } from './page-size.ts'
import type { SharedConnections } from './shared-connections.ts'
import type { StreamEntry } from './stream-reader.ts'

/**
 * Entries that the stream keeps beyond the ring, for nodes that are a moment behind. More than a node publishes in one step,
 * so that it can always read back what it published.
 */
const SPARE_ENTRIES = 1000
/** Open buses renew the time to live each second, which may come late. */
const MIN_TTL_MS = 3000

/** The first and last ids of a stream at one moment, and whether it has ended. */
export interface StreamBounds extends EpochBounds {
  /** The oldest entry that is there. */
  readonly firstId: number
  /** The oldest that is within the byte cap. */
  readonly firstIdInCap: number
  /** The oldest that the ring retains, by count and by bytes. */
  readonly earliestAvailableId: number
  readonly lastEventId: number
  readonly hasEnded: boolean
}

/** The place up to which a node has read a stream. `mark` is that of the last event, and empty where that was not read. */
export interface ReadPosition {
  readonly epoch: string
  readonly head: number
  readonly mark: string
}

/** The numbers that `look` of `stream.lua` returns after the epoch. */
type NumbersOfLook = [
  inheritedId: number,
  firstId: number,
  firstIdInCap: number,
  lastEventId: number,
  ended: number,
]

export class RedisStream {
  readonly key: string
  readonly #connections: SharedConnections
  readonly #ringSize: number
  /** 0 for none. */
  readonly #maxBytes: number
  readonly #ttlMs: number
  readonly #pageSize = new PageSize()
  /** The key of the states that projections have made of the events. */
  readonly #statesKey: string

  constructor(connections: SharedConnections, { key, ringSize, maxRingBytes, ttlMs }: CheckedRedisOptions) {
    this.key = key
    this.#statesKey = `${key}:states`
    this.#connections = connections
    this.#ringSize = ringSize
    this.#maxBytes = maxRingBytes === Infinity ? 0 : maxRingBytes
    this.#ttlMs = ttlMs && Math.max(ttlMs, MIN_TTL_MS)
  }

  /**
   * Says how the stream stands. Creates it where there is none. Where it is not the stream that was read up to `position`,
   * it gets a fresh epoch.
   */
  async look({ epoch, head, mark }: ReadPosition): Promise<StreamBounds> {
    const args = [freshEpoch(), epoch, head, mark, this.#ttlMs, this.#maxBytes]
    const reply = (await this.#run([this.key], 'look', ...args)) as unknown[]
    this.#renewStates()
    const [inheritedId, firstId, firstIdInCap, lastEventId, ended] = reply.slice(1) as NumbersOfLook
    return {
      epoch: reply[0] as string,
      inheritedId,
      firstId,
      firstIdInCap,
      earliestAvailableId: Math.max(firstIdInCap, lastEventId + 1 - this.#ringSize),
      lastEventId,
      hasEnded: ended === 1,
    }
  }

  /** Reads entries after `id`, up to `last`. Few where they are large. */
  async page(id: number, last: number): Promise<StreamEntry[]> {
    const range = [`0-${id + 1}`, `0-${last}`, 'COUNT', `${this.#pageSize.count}`]
    const entries = (await this.#connections.command('XRANGE', this.key, ...range)) as StreamEntry[]
    this.#pageSize.saw(entries)
    return entries
  }

  /**
   * Appends events in one step, all or none, and returns the id of the last one. Returns `'epoch'` where the stream is of
   * another epoch, and `'ended'` where it has ended. The events carry `<mark>.1`, `<mark>.2` and so on.
   */
  async append(
    epoch: string,
    mark: string,
    after: number,
    events: readonly string[],
  ): Promise<number | 'epoch' | 'ended'> {
    const { append } = this.#connections
    const limits = [this.#ringSize + SPARE_ENTRIES, this.#ttlMs, this.#maxBytes]
    const args = [epoch, ...limits, mark, after, ...events]
    return (await this.#connections.run(append, [this.key], ...args)) as number | 'epoch' | 'ended'
  }

  /** Records the end. May be repeated. */
  async end(epoch: string): Promise<'epoch' | 'ended'> {
    return (await this.#run([this.key], 'end', epoch)) as 'epoch' | 'ended'
  }

  /** The state that a projection of any node has stored last, or null. */
  async loadState(name: string): Promise<PlacedSnapshot | null> {
    try {
      const fields = [`cursor:${name}`, `state:${name}`]
      const reply = await this.#connections.command('HMGET', this.#statesKey, ...fields)
      const [cursor, json] = reply as (string | null)[]
      if (cursor == null || json == null) return null
      const { id: lastEventId = 0, epoch = '' } = readCursor(cursor) ?? {}
      return { data: JSON.parse(json), lastEventId, epoch }
    } catch (cause) {
      throw new Error(`the state ${JSON.stringify(name)} cannot be read from the key ${this.#statesKey}`, {
        cause,
      })
    }
  }

  /** Does nothing where a newer state is stored, or where the stream is not the one that was read up to `position`. */
  async saveState(
    name: string,
    { data, lastEventId, epoch }: PlacedSnapshot,
    { head, mark }: ReadPosition,
  ): Promise<void> {
    const keys = [this.key, this.#statesKey]
    await this.#run(
      keys,
      'save',
      epoch,
      head,
      mark,
      name,
      lastEventId,
      toJson(data, MAX_STATE_DEPTH),
      this.#statesTtlMs,
    )
  }

  /** The states outlive the events: each publish renews the time of those, and of the states only this does. */
  get #statesTtlMs(): number {
    return this.#ttlMs && this.#ttlMs + 60_000
  }

  /** By a command of its own, since the Redis user may have no rights for this key where there are no states. */
  #renewStates(): void {
    if (this.#ttlMs === 0) return
    this.#connections.command('PEXPIRE', this.#statesKey, `${this.#statesTtlMs}`).catch(() => {})
  }

  #run(keys: string[], operation: 'look' | 'end' | 'save', ...args: (string | number)[]): Promise<unknown> {
    return this.#connections.run(this.#connections.stream, keys, operation, ...args)
  }
}

/** The id of an event, by that of its entry. */
export function eventIdOf(entryId: string): number {
  return Number(entryId.slice(2))
}

/** An event as every node has it: what JSON made of it. */
export function parseEvent(id: number, json: string): BusEvent {
  return Object.freeze(stamp(JSON.parse(`{"id":${id},${json.slice(1)}`)))
}

/**
 * The event of an entry, which another program may have written. Where `publish` would not have taken it, or where it is not of
 * this epoch, the answer is a rejection.
 */
export function readEntry(
  [entryId, [name, json = '']]: StreamEntry,
  { epoch, inheritedId }: EpochBounds,
): BusEvent | Rejection {
  const id = eventIdOf(entryId)
  if (name !== epoch && id > inheritedId) return rejection('invalid_input')
  try {
    const event = parseEvent(id, json)
    const { type } = event
    const checked = draftOf({ type }, false)
    if (checked.id === undefined) return checked
    return event.id === id ? event : rejection('invalid_input', type)
  } catch {
    return rejection('invalid_input')
  }
}
