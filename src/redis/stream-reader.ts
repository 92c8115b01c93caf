/**
 * The fallback for streams whose events are not announced: a blocking `XREAD` over all of them, on a third connection.
 *
 * It reads the streams that this process may not subscribe to. After an entry from a writer that does not announce, such as an
 * earlier version during a rolling deploy, it reads all streams for a while.
 */

import { after, now } from '../util/timer.ts'
import type { Connection } from './connection.ts'
import { isEvent, type StreamEntry, toLogEntry, wasAnnounced } from './entries.ts'
import { replyCodeOf } from './errors.ts'
import type { WatchedStream } from './watched-stream.ts'

const BLOCK_MS = 2000
/** For streams that the blocked read does not cover yet. Interrupting that read would need admin permissions. */
const POLL_MS = 50
const RETRY_MS = 1000
const READ_ALL_MS = 300_000
const PAGE_ENTRIES = 64
/** Each read lists every stream, so a pause in proportion to their number bounds the CPU that reads take. */
const STREAMS_PER_MS = 50

export interface ReaderHost {
  readonly streams: ReadonlyMap<string, WatchedStream>
  readonly commands: Connection
  connect(): Connection
  /** The server refuses to read several keys at once. */
  onCrossSlot(): void
}

export class StreamReader {
  /** Streams without a subscription. */
  readonly unsubscribed = new Set<WatchedStream>()
  readonly #host: ReaderHost
  #readAllUntil = 0
  #isRunning = false
  #isStopped = false
  /** The streams of the blocked read, and the ID after which it reads each. */
  #blockedOn: ReadonlyMap<WatchedStream, number> | undefined
  readonly #latecomers = new Set<WatchedStream>()
  #isPolling = false

  constructor(host: ReaderHost) {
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
    if (stream.hintedId === undefined || !(this.#isReadingAll || this.unsubscribed.has(stream))) return
    if (!this.#isRunning) void this.#run()
    else if (this.#blockedOn && (this.#blockedOn.get(stream) ?? Infinity) > stream.hintedId) {
      this.#latecomers.add(stream)
      if (!this.#isPolling) void this.#poll()
    }
  }

  stop(): void {
    this.#isStopped = true
  }

  get #isReadingAll(): boolean {
    return this.#readAllUntil > 0 && now() < this.#readAllUntil
  }

  async #run(): Promise<void> {
    if (this.#isStopped) return
    this.#isRunning = true
    const connection = this.#host.connect()
    // A lost connection stops this reader.
    await connection.ready.catch(() => this.stop())
    while (!this.#isStopped) {
      const positions = positionsOf(this.#isReadingAll ? this.#host.streams.values() : this.unsubscribed)
      if (positions.size === 0) break
      this.#blockedOn = positions
      this.#latecomers.clear()
      await this.#read(connection, positions, ['BLOCK', `${BLOCK_MS}`])
    }
    connection.close()
    this.#blockedOn = undefined
    this.#isRunning = false
  }

  async #poll(): Promise<void> {
    this.#isPolling = true
    for (;;) {
      await pause(POLL_MS)
      const positions = positionsOf(this.#latecomers)
      if (positions.size === 0 || this.#isStopped || !this.#isRunning) break
      await this.#read(this.#host.commands, positions, [])
    }
    this.#isPolling = false
  }

  async #read(connection: Connection, positions: Map<WatchedStream, number>, block: string[]): Promise<void> {
    const keys = Array.from(positions.keys(), ({ key }) => key)
    const ids = Array.from(positions.values(), (id) => `0-${id}`)
    try {
      const reply = await connection.send([
        'XREAD',
        'COUNT',
        `${PAGE_ENTRIES}`,
        ...block,
        'STREAMS',
        ...keys,
        ...ids,
      ])
      let isBehind = false
      for (const [key, entries] of streamsIn(reply)) {
        const stream = this.#host.streams.get(key)
        if (stream) this.#deliver(stream, entries)
        isBehind ||= entries.length === PAGE_ENTRIES
      }
      if (!isBehind && keys.length >= STREAMS_PER_MS) await pause(keys.length / STREAMS_PER_MS)
    } catch (error) {
      const code = replyCodeOf(error)
      if (code === 'CROSSSLOT') return this.#host.onCrossSlot()
      // One key fails the whole read. Its own sync finds out which, and takes it off the list.
      if (code === 'WRONGTYPE' || code === 'NOPERM') for (const stream of positions.keys()) stream.hint()
      await pause(RETRY_MS)
    }
  }

  #deliver(stream: WatchedStream, entries: readonly StreamEntry[]): void {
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

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => after(Math.ceil(ms), resolve))
}

function positionsOf(streams: Iterable<WatchedStream>): Map<WatchedStream, number> {
  const positions = new Map<WatchedStream, number>()
  for (const stream of streams) if (stream.hintedId !== undefined) positions.set(stream, stream.hintedId)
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
