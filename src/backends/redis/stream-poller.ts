/*
 * The fallback for streams whose events are not announced: a blocking `XREAD` over all of them, on a third connection.
 *
 * It reads the streams that this process may not subscribe to. After an entry from a writer that does not announce, such as an
 * earlier version during a rolling deploy, it reads all streams for a while. Streams whose buses have all paused are left out.
 *
 * `XREAD` has no limit in bytes. It therefore only waits for one entry, once `read.lua` has read everything page by page.
 */

import { now, pause } from '../../util/timer.ts'
import { inBackground } from '../log/driver-kit/background.ts'
import type { Connection } from './connection.ts'
import { isEvent, type PageReply, type StreamEntry, toLogEntry, wasAnnounced } from './entries.ts'
import { replyCodeOf } from './errors.ts'
import { runScript, type Send, scripts } from './scripts.ts'
import type { WatchedStream } from './watched-stream.ts'

const BLOCK_MS = 2000
/** For streams that the blocked read does not cover yet. Interrupting that read would need admin permissions. */
const POLL_MS = 50
const RETRY_MS = 1000
const READ_ALL_MS = 300_000
/** Each read lists every stream, so a pause in proportion to their number bounds the CPU that reads take. */
const STREAMS_PER_MS = 50

/** Streams, and the ID after which to read each. */
type Positions = ReadonlyMap<WatchedStream, number>

interface PollerHost {
  readonly streams: ReadonlyMap<string, WatchedStream>
  /** Sends on the connection for commands. */
  readonly send: Send
  connect(): Connection
  /** The server refuses to read several keys at once. */
  onCrossSlot(): void
}

export class StreamPoller {
  /** Streams without a subscription. */
  readonly unsubscribed = new Set<WatchedStream>()
  readonly #host: PollerHost
  #readAllUntil = 0
  #isRunning = false
  #isStopped = false
  /** Those of the read in progress. */
  #blockedOn: Positions | undefined
  readonly #latecomers = new Set<WatchedStream>()
  #isPolling = false
  /** The stream that filled the last page. The next page starts after it, so that it cannot starve the others. */
  #lastServed: string | undefined

  constructor(host: PollerHost) {
    this.#host = host
  }

  /** To be called with whatever is read from a stream. */
  inspect(stream: WatchedStream, entries: readonly StreamEntry[]): void {
    const silent = entries.filter((entry) => isEvent(entry) && !wasAnnounced(entry)).at(-1)
    if (!silent || !stream.isNews(toLogEntry(silent).id)) return
    const wasReadingAll = this.#isReadingAll
    this.#readAllUntil = now() + READ_ALL_MS
    if (!wasReadingAll) for (const other of this.#host.streams.values()) this.include(other)
  }

  /** To be called when a stream has become readable, or must be read from an earlier ID. */
  include(stream: WatchedStream): void {
    if (stream.hintedId === undefined || !this.#needsReading(stream)) return
    if (!this.#isRunning) void inBackground(() => this.#run())
    else if (this.#blockedOn && (this.#blockedOn.get(stream) ?? Infinity) > stream.hintedId) {
      this.#latecomers.add(stream)
      if (!this.#isPolling) void inBackground(() => this.#poll())
    }
  }

  /** Whether a stream needs the fallback. */
  isResponsibleFor(stream: WatchedStream): boolean {
    return this.#isReadingAll || this.unsubscribed.has(stream)
  }

  /** To be called when a stream may no longer be paused. */
  resume(stream: WatchedStream): void {
    if (!this.#needsReading(stream)) return
    // Its buses catch up by themselves. Their sync then includes the stream.
    stream.hintedId = undefined
    stream.hint()
  }

  stop(): void {
    this.#isStopped = true
  }

  get #isReadingAll(): boolean {
    return this.#readAllUntil > 0 && now() < this.#readAllUntil
  }

  #needsReading(stream: WatchedStream): boolean {
    return this.isResponsibleFor(stream) && stream.isFollowed
  }

  async #run(): Promise<void> {
    if (this.#isStopped) return
    this.#isRunning = true
    const connection = this.#host.connect()
    // A lost connection stops this poller.
    await connection.ready.catch(() => this.stop())
    const send: Send = (args) => connection.send(args)
    let hasMore = true
    while (!this.#isStopped) {
      const positions = positionsOf(this.#isReadingAll ? this.#host.streams.values() : this.unsubscribed)
      if (positions.size === 0) break
      this.#blockedOn = positions
      hasMore ||= this.#latecomers.size > 0
      this.#latecomers.clear()
      hasMore = await this.#attempt(
        positions,
        hasMore ? this.#readPage(send, positions) : this.#wait(send, positions),
      )
    }
    connection.close()
    this.#blockedOn = undefined
    this.#latecomers.clear()
    this.#isRunning = false
  }

  async #poll(): Promise<void> {
    this.#isPolling = true
    for (;;) {
      await pause(POLL_MS)
      const positions = positionsOf(this.#latecomers)
      if (positions.size === 0 || this.#isStopped || !this.#isRunning) break
      await this.#attempt(positions, this.#readPage(this.#host.send, positions))
    }
    this.#isPolling = false
  }

  /** Resolves with whether there may be more to read. */
  async #readPage(send: Send, positions: Positions): Promise<boolean> {
    const all = [...positions]
    const start = all.findIndex(([{ key }]) => key === this.#lastServed) + 1
    const inTurn = [...all.slice(start), ...all.slice(0, start)]
    const keys = inTurn.map(([{ key }]) => key)
    const ids = inTurn.map(([, id]) => `0-${id}`)
    const readOnly = all.some(([{ isInspected }]) => isInspected)
    const [isFull, pages] = (await runScript(
      send,
      scripts().read,
      keys,
      ['+', ...ids],
      readOnly,
    )) as PageReply
    for (const [index, entries] of pages) {
      this.#lastServed = keys[index] as string
      this.#deliver(this.#lastServed, entries)
    }
    if (isFull || pages.length === 0) return isFull === 1
    return pauseAfterRead(positions)
  }

  /** Blocks until a stream has an entry. Resolves with whether there may be more to read. */
  async #wait(send: Send, positions: Positions): Promise<boolean> {
    const keys = Array.from(positions.keys(), ({ key }) => key)
    const ids = Array.from(positions.values(), (id) => `0-${id}`)
    const streams = streamsIn(
      await send(['XREAD', 'COUNT', '1', 'BLOCK', `${BLOCK_MS}`, 'STREAMS', ...keys, ...ids]),
    )
    for (const [key, entries] of streams) this.#deliver(key, entries)
    if (streams.length === 0) return false
    await pauseAfterRead(positions)
    return true
  }

  /** Handles the failure of a read, after which there may be more to read. */
  async #attempt(positions: Positions, read: Promise<boolean>): Promise<boolean> {
    try {
      return await read
    } catch (error) {
      const code = replyCodeOf(error)
      if (code === 'CROSSSLOT') this.#host.onCrossSlot()
      // One key fails the whole read. Its own sync finds out which, and takes it off the list.
      if (code === 'WRONGTYPE' || code === 'NOPERM') for (const stream of positions.keys()) stream.hint()
      await pause(RETRY_MS)
      return true
    }
  }

  #deliver(key: string, entries: readonly StreamEntry[]): void {
    const stream = this.#host.streams.get(key)
    if (!stream) return
    const events = entries.filter(isEvent).map(toLogEntry)
    const last = events.at(-1)
    this.inspect(stream, entries)
    if (last) stream.hint(events)
    if (last && events.length === entries.length && stream.advance(last.epoch, last.id)) return
    // The stream has ended or was replaced. It is read again after the next sync.
    stream.hintedId = undefined
    stream.hint()
  }
}

/** Resolves with whether it has paused, which lets entries pile up. */
async function pauseAfterRead({ size }: Positions): Promise<boolean> {
  if (size >= STREAMS_PER_MS) await pause(size / STREAMS_PER_MS)
  return size >= STREAMS_PER_MS
}

function positionsOf(streams: Iterable<WatchedStream>): Positions {
  const positions = new Map<WatchedStream, number>()
  for (const stream of streams) {
    if (stream.hintedId !== undefined && stream.isFollowed) positions.set(stream, stream.hintedId)
  }
  return positions
}

/** The reply is a list of pairs, or an object if the client speaks RESP3, or null. */
function streamsIn(reply: unknown): [key: string, entries: StreamEntry[]][] {
  if (Array.isArray(reply)) return reply
  const streams: [string, StreamEntry[]][] = Object.entries(reply ?? {})
  // The entries of the key `__proto__` end up as the prototype.
  const prototype = reply && Object.getPrototypeOf(reply)
  return Array.isArray(prototype) ? [...streams, ['__proto__', prototype]] : streams
}
