/**
 * One blocking read over the streams of all buses of a process, each from where its bus stands.
 *
 * A stream that is to be read from now on, or from elsewhere, is not in the read under way. That is why `refresh` breaks it
 * off and has it begin again.
 */

import { sleep } from '../util/timer.ts'
import type { RedisConnection } from './connection.ts'
import { errorCodeOf } from './errors.ts'
import { PageSize } from './page-size.ts'

/** How long a read waits for an event. */
const BLOCK_MS = 2000
/** The same where the Redis user may not break off a read: a new stream then has to wait for the end of it. */
const SHORT_BLOCK_MS = 50
const RETRY_READ_MS = 100
const RETRY_UNBLOCK_MS = 5

/** An entry as Redis gives it: its id, then names and values in turn. */
export type StreamEntry = readonly [id: string, fields: readonly string[]]

/** The log that a node has of one stream, as the reader sees it. */
export interface ReadableLog {
  readonly key: string
  /** There may be more to read, and it continues what the node has. */
  readonly isReadable: boolean
  /** The last id that was read. */
  readonly head: number
  /** Another object once the node goes on elsewhere in the stream, or in another stream. */
  readonly window: object
  /** Compares the stream with what the node has. Only then is it readable. */
  compare(): Promise<void>
  /** Takes entries after the head of `window`. They are ignored where that is not the present window. */
  receive(entries: readonly StreamEntry[], window: object): Promise<void>
}

export class StreamReader {
  readonly #logs: ReadonlySet<ReadableLog>
  readonly #reading: RedisConnection
  readonly #commands: RedisConnection
  readonly #pageSize = new PageSize()
  #blockMs = BLOCK_MS
  /** Goes up with each start and stop, which ends the loop that ran before. */
  #run = 0
  /** The read under way is to be broken off. */
  #isOutdated = false
  /** Wakes the loop where it has nothing to read. */
  #wake = () => {}

  constructor(logs: ReadonlySet<ReadableLog>, reading: RedisConnection, commands: RedisConnection) {
    this.#logs = logs
    this.#reading = reading
    this.#commands = commands
  }

  start(): void {
    void this.#loop(++this.#run)
  }

  stop(): void {
    this.#run++
    this.#wake()
  }

  /** Has the loop look again which streams there are to read, and from where. */
  async refresh(): Promise<void> {
    this.#wake()
    // An earlier call is still breaking off the read.
    if (this.#isOutdated) return
    this.#isOutdated = true
    const run = this.#run
    try {
      // More than once, since the read may be on its way and not block yet.
      while (this.#isOutdated && run === this.#run) {
        await this.#commands.send('CLIENT', 'UNBLOCK', this.#reading.clientId)
        if (this.#isOutdated) await sleep(RETRY_UNBLOCK_MS)
      }
    } catch (error) {
      // Not every Redis user may do this. (A lost connection has no code, and ends the read as well.)
      if (errorCodeOf(error) !== '') this.#blockMs = SHORT_BLOCK_MS
    }
  }

  async #loop(run: number): Promise<void> {
    // Another server may have taken over, or a stream may be gone.
    let mustCompare = true
    while (run === this.#run) {
      if (mustCompare) await Promise.allSettled(Array.from(this.#logs, (log) => log.compare()))
      mustCompare = false
      this.#isOutdated = false
      try {
        await this.#readOnce(run)
      } catch {
        // One of the keys cannot be read, or the connection is lost. Comparing tells which key it is.
        mustCompare = true
        if (run === this.#run) await sleep(RETRY_READ_MS)
      }
    }
  }

  async #readOnce(run: number): Promise<void> {
    const logs = Array.from(this.#logs).filter((log) => log.isReadable)
    if (logs.length === 0) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
      return
    }
    // Several buses of this process may have the same key.
    const heads = new Map<string, number>()
    for (const { key, head } of logs) heads.set(key, Math.min(head, heads.get(key) ?? head))
    const windows = logs.map((log) => log.window)
    const reply = await this.#reading.send(
      ...['XREAD', 'COUNT', `${this.#pageSize.count}`, 'BLOCK', `${this.#blockMs}`],
      ...['STREAMS', ...heads.keys(), ...Array.from(heads.values(), (head) => `0-${head}`)],
    )
    if (run !== this.#run) return
    const entriesByKey = mapOf(reply)
    for (const entries of entriesByKey.values()) this.#pageSize.saw(entries)
    await Promise.all(
      logs.flatMap((log, at) => {
        const entries = entriesByKey.get(log.key)
        return entries ? log.receive(entries, windows[at] as object) : []
      }),
    )
  }
}

/** A list of pairs, or an object where the client speaks RESP3, or nothing. */
function mapOf(reply: unknown): Map<string, StreamEntry[]> {
  return new Map(Array.isArray(reply) ? reply : Object.entries(reply ?? {}))
}
