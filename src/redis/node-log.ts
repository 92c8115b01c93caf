/**
 * The position of this node in the stream of one bus, and the newest events there, which all subscribers of the node share.
 *
 * States:
 * - *Unsure*: at first, while Redis is away, and when an entry came that does not belong here. Nothing is read or published.
 *   `compare` looks at the stream, and leads to the next state.
 * - *Following*: the stream continues what this node has.
 * - *Closed*: this node has left the stream.
 *
 * The window of events begins anew if events are missing, or if the stream is another one than before. Then
 * `onRestart` announces what is gone.
 */

import type { Rejection } from '../core/draft.ts'
import { sizeOf } from '../core/encoding-cache.ts'
import type { BusEvent, StateResyncRequired } from '../core/event.ts'
import { sleep } from '../util/timer.ts'
import { errorCodeOf } from './errors.ts'
import { type EpochBounds, EventWindow } from './event-window.ts'
import type { CheckedRedisOptions } from './options.ts'
import { eventIdOf, RedisStream, readEntry, type StreamBounds } from './redis-stream.ts'
import type { ConnectedLog, SharedConnections } from './shared-connections.ts'
import type { StreamEntry } from './stream-reader.ts'

/** The entry that marks the end of the stream. Redis takes no event after it. */
const END_ENTRY_ID = '1-0'
const MAX_BURST = 64
const RETRY_ASKING_MS = 100

/** The data of the resync frame for a window that begins anew. */
export type Restart = StateResyncRequired['data'] & { readonly lastDeliveredId: number }

/** The bus, as its log sees it. */
export interface LogListener {
  /** The next event was read. `mark` names its publisher, the step, and the place in the step. */
  onEvent(event: BusEvent, bytes: number, mark: string): void
  onRestart(restart: Restart): void
  /** All events were read, and there will be no more. */
  onEnd(): void
  /** The log is following now, so events can be published. */
  onFollowing(): void
  /** Another program wrote an entry that is no event. */
  onRejection(rejection: Rejection): void
  onConnected(): void
  onDisconnected(error: unknown): void
}

export class NodeLog implements ConnectedLog {
  readonly stream: RedisStream
  isFollowing = false
  isClosed = false
  /** The bounds of the stream when it was last looked at. */
  bounds: StreamBounds | undefined
  /** The newest events that this node has read. Another object each time that they begin anew. */
  window: EventWindow
  readonly #options: CheckedRedisOptions
  readonly #connections: SharedConnections
  #listener: LogListener | undefined
  /** Events handed out in one go. They come hundreds at a time, and a quick reader must not be evicted for that. */
  readonly #burst: number
  /** The id of the last event, once it is known that there will be no more. */
  #endsAt = Infinity
  #comparing: Promise<void> | undefined
  /** Settles when the entries that were read last have been handed out. */
  #receiving: Promise<void> = Promise.resolve()
  #lastError: unknown
  /** Ends the waits of `persist`. */
  readonly #waiting = new Set<() => void>()

  constructor(options: CheckedRedisOptions, connections: SharedConnections) {
    this.stream = new RedisStream(connections, options)
    this.#options = options
    this.#connections = connections
    this.#burst = Math.max(1, Math.min(MAX_BURST, Math.floor(options.maxQueued / 4)))
    this.window = new EventWindow(options, { epoch: '', inheritedId: 0 }, 0)
  }

  get key(): string {
    return this.stream.key
  }

  get epoch(): string {
    return this.window.epoch
  }

  /** The last event that this node has read. */
  get head(): number {
    return this.window.head
  }

  get earliestAvailableId(): number {
    return this.window.earliestAvailableId
  }

  get ringBytes(): number {
    return this.window.bytes
  }

  get isReadable(): boolean {
    return this.isFollowing && this.head < this.#endsAt
  }

  /** Redis takes commands. */
  get isConnected(): boolean {
    return this.#connections.isUp
  }

  /** The last error of Redis, or of the connections to it. */
  get lastError(): unknown {
    return this.#lastError ?? this.#connections.lastError
  }

  /**
   * Joins the stream at its end. Rejects with Redis's own error where the key holds something else. Rejects with the last
   * error where the log is closed before Redis has answered.
   */
  async open(): Promise<void> {
    this.#connections.join(this)
    let refusal: unknown
    await this.persist(() =>
      this.compare().catch((error) => {
        if (errorCodeOf(error) !== 'WRONGTYPE') throw error
        refusal = error
      }),
    )
    if (refusal) throw refusal
  }

  listen(listener: LogListener): void {
    this.#listener = listener
    if (this.head >= this.#endsAt) listener.onEnd()
  }

  close(): void {
    this.isClosed = true
    this.isFollowing = false
    this.#connections.leave(this)
    this.window.clear()
    this.#wakeAll()
  }

  connected(): void {
    this.#listener?.onConnected()
    this.#wakeAll()
  }

  disconnected(error: unknown): void {
    this.isFollowing = false
    this.#listener?.onDisconnected(error)
  }

  /** Asks Redis again and again until it answers. Rejects with the last error when the log is closed before. */
  async persist<T>(ask: () => Promise<T>): Promise<T> {
    for (;;) {
      if (!this.isConnected && !this.isClosed) {
        await new Promise<void>((resolve) => this.#waiting.add(resolve))
      }
      if (this.isClosed) throw this.lastError
      try {
        const answer = await ask()
        this.#lastError = undefined
        return answer
      } catch (error) {
        this.#lastError = error
        await sleep(RETRY_ASKING_MS)
      }
    }
  }

  /**
   * Looks at the stream, and goes on from there. Calls of the same moment share one look. It is always one that is sent after
   * they were made.
   */
  compare(): Promise<void> {
    this.#comparing ??= Promise.resolve().then(() => {
      this.#comparing = undefined
      return this.#compare()
    })
    return this.#comparing
  }

  /** Reads what the stream has now, without waiting for the reader that all buses share. */
  async catchUp(): Promise<void> {
    await this.compare()
    const { lastEventId } = this.bounds as StreamBounds
    for (let before = -1; this.isFollowing && this.head < lastEventId && this.head !== before; ) {
      before = this.head
      const { window } = this
      await this.receive(await this.stream.page(before, lastEventId), window)
    }
  }

  /** Hands out entries that were read after the head of `window`. */
  receive(entries: readonly StreamEntry[], window: EventWindow): Promise<void> {
    this.#receiving = this.#receiving.then(() => this.#receiveInTurn(entries, window))
    return this.#receiving
  }

  async #receiveInTurn(entries: readonly StreamEntry[], window: EventWindow): Promise<void> {
    let left = this.#burst
    for (const entry of entries) {
      if (left-- === 0) {
        await new Promise((resolve) => setImmediate(resolve))
        left = this.#burst - 1
      }
      // Entries that were read for an earlier window do not belong to this one.
      if (window !== this.window || !this.isFollowing) return
      this.#receiveEntry(entry)
    }
  }

  #receiveEntry(entry: StreamEntry): void {
    const [entryId, [name, text, , mark = '']] = entry
    const id = eventIdOf(entryId)
    if (entryId === END_ENTRY_ID && name === 'end') this.#receiveEnd(Number(text))
    // Several buses of a process may read one stream together, each from its own head.
    else if (!(id <= this.head)) {
      const event = readEntry(entry, this.window)
      if (event.id === undefined) void this.#examine(id, event)
      else this.#receiveEvent(event, mark)
    }
  }

  #receiveEvent(event: BusEvent, mark: string): void {
    if (event.id > this.head + 1) this.#restart('ring_evicted', this.window, event.id)
    const bytes = this.#options.measured ? sizeOf(event) : 0
    this.window.append(event, bytes, mark)
    this.#listener?.onEvent(event, bytes, mark)
    if (event.id === this.#endsAt) this.#listener?.onEnd()
  }

  /** The last event was `id`. Somebody may have deleted it. */
  #receiveEnd(id: number): void {
    if (id > this.head) this.#restart('ring_evicted', this.window, id + 1)
    this.#endAt(id)
  }

  /** Finds out why an entry is no event of this epoch: the stream is another one by now, or another program wrote the entry. */
  async #examine(id: number, rejection: Rejection): Promise<void> {
    const { window } = this
    this.isFollowing = false
    try {
      await this.compare()
    } catch {
      // Redis is away. The entry is met again when it is back.
      return
    }
    if (window !== this.window) return
    this.#listener?.onRejection(rejection)
    this.#restart('ring_evicted', window, id + 1)
  }

  async #compare(): Promise<void> {
    try {
      const bounds = await this.stream.look(this.window)
      // Events that have left the stream by now may have been read before.
      await this.#receiving
      this.#goOnWith(bounds)
    } catch (error) {
      // One key that holds something else would fail the read of all streams.
      if (errorCodeOf(error) === 'WRONGTYPE') this.isFollowing = false
      throw error
    }
  }

  #goOnWith(bounds: StreamBounds): void {
    const { epoch, firstId, firstIdInCap, earliestAvailableId, lastEventId, hasEnded } = bounds
    this.bounds = bounds
    if (this.epoch === '') this.window = new EventWindow(this.#options, bounds, lastEventId)
    else if (epoch !== this.epoch) {
      this.#restart('epoch_reset', bounds, earliestAvailableId)
      this.isFollowing = false
    } else if (firstId > this.head + 1) this.#restart('ring_evicted', bounds, firstId)
    // Events that this node has not read yet still come, even if the byte cap has driven them out of the ring.
    this.window.firstRetainedId = Math.max(firstId, Math.min(firstIdInCap, this.head + 1))
    if (!this.isFollowing && !this.isClosed) {
      this.isFollowing = true
      // The read under way does not have this stream, or has it from another id.
      this.#connections.refreshReader()
      this.#listener?.onFollowing()
    }
    if (hasEnded) this.#endAt(lastEventId)
  }

  #endAt(id: number): void {
    this.#endsAt = id
    if (this.head >= id) this.#listener?.onEnd()
  }

  #restart(reason: Restart['reason'], epoch: EpochBounds, earliestAvailableId: number): void {
    const lastDeliveredId = this.head
    this.#endsAt = Infinity
    this.window = new EventWindow(this.#options, epoch, earliestAvailableId - 1)
    this.#listener?.onRestart({ reason, lastDeliveredId, earliestAvailableId, epoch: epoch.epoch })
  }

  #wakeAll(): void {
    for (const wake of this.#waiting) wake()
    this.#waiting.clear()
  }
}
