/** The `SharedLog` of one bus: a Redis Stream. Whatever must be atomic is in the Lua scripts. */

import { Renewals } from '../log/expiry.ts'
import type {
  LogBatch,
  LogBounds,
  LogEntry,
  LogFollower,
  LogPosition,
  LogState,
  SharedLog,
} from '../log/shared-log.ts'
import { Deployment } from './deployment.ts'
import { broadcastPrefix, type StreamEntry, toLogEntry } from './entries.ts'
import { classify } from './errors.ts'
import type { CheckedRedisOptions } from './options.ts'
import { PageSize } from './page-size.ts'
import { scripts } from './scripts.ts'
import { RedisStates } from './states.ts'
import type { WatchedStream } from './watched-stream.ts'

type SyncReply = [
  epoch: string,
  inheritedId: string,
  firstId: string,
  firstIdWithinBytes: string,
  lastId: string,
  ended: number,
  lastDedupKey: string,
]

export class RedisLog implements SharedLog {
  readonly classify = classify
  readonly #options: CheckedRedisOptions
  readonly #pageSize = new PageSize()
  readonly #renewals: Renewals
  // Set by `watch`, which is called first.
  #deployment!: Deployment
  #stream!: WatchedStream
  #follower!: LogFollower

  constructor(options: CheckedRedisOptions) {
    this.#options = options
    this.#renewals = new Renewals(options.ttlMs, () => this.#renew())
  }

  watch(follower: LogFollower): void {
    this.#follower = follower
    this.#deployment = Deployment.of(this.#options.client)
    this.#stream = this.#deployment.watch(this.#options.key, follower)
  }

  async sync(seen: LogPosition, freshEpoch: string, maxBytes: number): Promise<LogBounds> {
    const { ttlMs } = this.#options
    let reply: SyncReply
    try {
      reply = (await this.#run(
        'sync',
        freshEpoch,
        seen.epoch,
        seen.lastId,
        seen.dedupKey,
        ttlMs,
        capOf(maxBytes),
      )) as SyncReply
    } catch (error) {
      // It would fail the fallback read of all streams.
      if (classify(error) === 'fatal') this.#stream.hintedId = undefined
      throw error
    }
    const [epoch, inheritedId, firstId, firstIdWithinBytes, lastId, ended, lastDedupKey] = reply
    const bounds = {
      epoch,
      inheritedId: Number(inheritedId),
      firstId: Number(firstId),
      firstIdWithinBytes: Number(firstIdWithinBytes),
      lastId: Number(lastId),
      ended: ended === 1,
      lastDedupKey,
    }
    this.#stream.onSync(bounds)
    this.#link?.reader.include(this.#stream)
    if (this.#renewals.start()) this.#states.renew()
    return bounds
  }

  async append({
    epoch,
    dedupKey,
    afterId,
    events,
    maxEntries,
    maxBytes,
  }: LogBatch): Promise<number | 'epoch' | 'ended'> {
    const { key, ttlMs } = this.#options
    const settings = [
      epoch,
      `${maxEntries}`,
      `${ttlMs}`,
      `${capOf(maxBytes)}`,
      dedupKey,
      `${afterId}`,
      `${this.#link?.database ?? 0}`,
    ]
    const reply = await this.#deployment.run(scripts().append, [key], settings.concat(events))
    return reply === 'epoch' || reply === 'ended' ? reply : Number(reply)
  }

  async read(afterId: number, toId: number): Promise<LogEntry[]> {
    const { key } = this.#options
    const command = ['XRANGE', key, `0-${afterId + 1}`, `0-${toId}`, 'COUNT', `${this.#pageSize.count}`]
    const entries = (await this.#deployment.send(key, command)) as StreamEntry[]
    this.#pageSize.saw(entries)
    this.#link?.reader.inspect(this.#stream, entries)
    return entries.map(toLogEntry)
  }

  end(epoch: string): Promise<'epoch' | 'ended'> {
    return this.#run('end', epoch, this.#link?.database ?? 0) as Promise<'epoch' | 'ended'>
  }

  async broadcast(message: string): Promise<void> {
    const { key } = this.#options
    await this.#deployment.send(key, ['SPUBLISH', key, broadcastPrefix(this.#link?.database ?? 0) + message])
  }

  loadState(name: string): Promise<LogState | null> {
    return this.#states.load(name)
  }

  saveState(name: string, state: LogState, seen: LogPosition): Promise<void> {
    return this.#states.save(name, state, seen)
  }

  async close(): Promise<void> {
    await this.#renewals.stop()
    this.#deployment.unwatch(this.#stream, this.#follower)
  }

  get #link() {
    return this.#deployment.serverOf(this.#options.key)?.link
  }

  get #states(): RedisStates {
    return new RedisStates(this.#deployment, this.#options.key, this.#options.ttlMs)
  }

  #renew(): Promise<unknown> {
    const { key, ttlMs } = this.#options
    this.#states.renew()
    return this.#deployment.send(key, ['PEXPIRE', key, `${ttlMs}`])
  }

  #run(operation: 'sync' | 'end', ...args: (string | number)[]): Promise<unknown> {
    return this.#deployment.run(scripts().stream, [this.#options.key], [operation, ...args.map(String)])
  }
}

/** The scripts take 0 for no limit. */
function capOf(maxBytes: number): number {
  return maxBytes === Infinity ? 0 : maxBytes
}
