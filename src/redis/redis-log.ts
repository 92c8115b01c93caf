/* The `SharedLog` of one bus: a Redis Stream. Whatever must be atomic is in the Lua scripts. */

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
import { captureContext } from '../util/async-context.ts'
import { selectionOf } from './database.ts'
import { Deployment, type Member } from './deployment.ts'
import { broadcastPrefix, type PageReply, toLogEntry } from './entries.ts'
import { classify, type RedisRefusal } from './errors.ts'
import type { CheckedRedisOptions } from './options.ts'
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
  isReplica: number,
]

export class RedisLog implements SharedLog {
  readonly classify = classify
  readonly #options: CheckedRedisOptions
  readonly #renewals: Renewals
  // Set before the follower is told that the backend is available, and so before the first request.
  #deployment!: Deployment
  #stream!: WatchedStream
  #member: Member | undefined
  #warning: Error | undefined
  #isIdle = true
  #isClosed = false

  constructor(options: CheckedRedisOptions) {
    this.#options = options
    this.#renewals = new Renewals(options.ttlMs, () => this.#renew())
  }

  watch(follower: LogFollower): void {
    const { client, key } = this.#options
    const context = captureContext()
    void selectionOf(client).then(({ database, warning }) => {
      if (this.#isClosed) return
      this.#warning = warning
      const onSettingsChange = () => {
        this.#deployment.leave(member)
        this.#join(member)
      }
      const member: Member = { client, database, context, key, follower, onSettingsChange }
      this.#join(member)
    })
  }

  get isPaused(): boolean {
    return this.#link?.reader.isPaused(this.#stream) === true
  }

  setIdle(isIdle: boolean): void {
    this.#isIdle = isIdle
    if (this.#member)
      this.#deployment.setReading(this.#member, isIdle ? undefined : this.#options.checkIntervalMs)
  }

  /** What opening has found that the user should know. Each warning goes to one bus only. */
  takeWarnings(): Error[] {
    return [this.#warning, this.#deployment.takeWarning()].filter((warning) => warning !== undefined)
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
    const [epoch, inheritedId, firstId, firstIdWithinBytes, lastId, ended, lastDedupKey, isReplica] = reply
    this.#deployment.serverOf(this.#options.key)?.checkRole(isReplica === 1)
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
    isRepeat,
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
      isRepeat ? '1' : '0',
    ]
    const reply = await this.#deployment.run(scripts().append, [key], settings.concat(events))
    return reply === 'epoch' || reply === 'ended' ? reply : Number(reply)
  }

  async read(afterId: number, toId: number): Promise<LogEntry[]> {
    const { key } = this.#options
    const [, pages] = (await this.#deployment.run(
      scripts().read,
      [key],
      [`0-${toId}`, `0-${afterId}`],
    )) as PageReply
    const entries = pages[0]?.[1] ?? []
    this.#link?.reader.inspect(this.#stream, entries)
    return entries.map(toLogEntry)
  }

  end(epoch: string): Promise<'epoch' | 'ended'> {
    return this.#run('end', epoch, this.#link?.database ?? 0) as Promise<'epoch' | 'ended'>
  }

  async broadcast(message: string): Promise<void> {
    const { key } = this.#options
    try {
      await this.#deployment.send(key, [
        'SPUBLISH',
        key,
        broadcastPrefix(this.#link?.database ?? 0) + message,
      ])
    } catch (error) {
      // One warning is enough for a feature that the host lacks.
      if (!this.#deployment.hasWarned || (error as RedisRefusal).code !== 'backend_unsupported') throw error
    }
  }

  loadState(name: string): Promise<LogState | null> {
    return this.#states.load(name)
  }

  saveState(name: string, state: LogState, seen: LogPosition): Promise<void> {
    return this.#states.save(name, state, seen)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#renewals.stop()
    if (this.#member) this.#deployment.leave(this.#member)
    this.#member = undefined
  }

  #join(member: Member): void {
    this.#member = member
    this.#deployment = Deployment.of(member)
    this.#stream = this.#deployment.join(member)
    this.setIdle(this.#isIdle)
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
