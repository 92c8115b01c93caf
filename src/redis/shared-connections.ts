/**
 * The connections to one server that all buses of this process share: one for commands, and a second one that blocks while
 * it reads all their streams. Both are opened with the first bus and closed with the last.
 */

import { createHash } from 'node:crypto'
import { after } from '../util/timer.ts'
import appendScript from './append.lua'
import { type RedisClient, serverKeyOf } from './client.ts'
import { RedisConnection } from './connection.ts'
import { errorCodeOf } from './errors.ts'
import streamScript from './stream.lua'
import { type ReadableLog, StreamReader } from './stream-reader.ts'

/** How often each stream is compared with what is known of it. A stream that is deleted wakes no reader. */
const COMPARE_MS = 1000
/** Silence after which a connection is taken for dead. Well above a pause that Redis may make. */
const DEAD_AFTER_MS = 15_000

/** The log of one bus, as the connections see it. */
export interface ConnectedLog extends ReadableLog {
  /** Both connections take commands again. */
  connected(): void
  disconnected(error: unknown): void
}

interface Script {
  readonly text: string
  /** The SHA-1 by which a server knows the script. */
  readonly sha: string
}

const connectionsByServer = /* @__PURE__ */ new Map<unknown, SharedConnections>()

export class SharedConnections {
  /** Both connections take commands. */
  isUp = false
  /** The last error of either connection. */
  lastError: unknown
  readonly append = scriptOf(appendScript)
  readonly stream = scriptOf(streamScript)
  readonly #server: unknown
  readonly #commands: RedisConnection
  readonly #reading: RedisConnection
  readonly #reader: StreamReader
  readonly #logs = new Set<ConnectedLog>()
  #stopComparing = () => {}

  /** The connections to the server of a client. They are opened when the first bus joins. */
  static of(client: RedisClient): SharedConnections {
    const server = serverKeyOf(client)
    return connectionsByServer.get(server) ?? new SharedConnections(client, server)
  }

  private constructor(client: RedisClient, server: unknown) {
    this.#server = server
    this.#commands = new RedisConnection(client, (error) => this.#update(error))
    this.#reading = new RedisConnection(client, (error) => this.#update(error))
    this.#reader = new StreamReader(this.#logs, this.#reading, this.#commands)
  }

  join(log: ConnectedLog): void {
    this.#logs.add(log)
    if (this.#logs.size > 1) return
    connectionsByServer.set(this.#server, this)
    this.#commands.open()
    this.#reading.open()
    this.#compareLater()
  }

  leave(log: ConnectedLog): void {
    if (!this.#logs.delete(log) || this.#logs.size > 0) return
    connectionsByServer.delete(this.#server)
    this.#stopComparing()
    this.isUp = false
    this.#reader.stop()
    this.#commands.close()
    this.#reading.close()
  }

  async command(...args: string[]): Promise<unknown> {
    if (!this.isUp) throw this.lastError ?? new Error('Redis has not responded yet')
    try {
      return await this.#commands.send(...args)
    } catch (error) {
      // A failover may close no connection. The address leads to the new primary, but only for who connects again.
      if (errorCodeOf(error) === 'READONLY' && this.isUp) {
        this.#commands.findPrimary(error)
        this.#reading.findPrimary(error)
      }
      throw error
    }
  }

  /** Runs a script on some keys. */
  async run({ sha, text }: Script, keys: readonly string[], ...args: (string | number)[]): Promise<unknown> {
    const rest = [`${keys.length}`, ...keys, ...args.map(String)]
    try {
      return await this.command('EVALSHA', sha, ...rest)
    } catch (error) {
      if (errorCodeOf(error) !== 'NOSCRIPT') throw error
      return this.command('EVAL', text, ...rest)
    }
  }

  /** Has the reader look again which streams there are to read, and from where. */
  refreshReader(): void {
    void this.#reader.refresh()
  }

  #compareLater(): void {
    this.#stopComparing = after(COMPARE_MS, () => {
      this.#commands.reopenIfSilent(DEAD_AFTER_MS)
      this.#reading.reopenIfSilent(DEAD_AFTER_MS)
      if (this.isUp) for (const log of this.#logs) log.compare().catch(() => {})
      this.#compareLater()
    })
  }

  /** One of the connections has gone up or down. */
  #update(error: unknown): void {
    this.lastError = error ?? this.lastError
    const isUp = this.#commands.isUp && this.#reading.isUp
    if (isUp === this.isUp) return
    this.isUp = isUp
    if (isUp) {
      // Ahead of the first call, or a thousand buses that open together would each send the text.
      for (const { text } of [this.append, this.stream]) this.command('SCRIPT', 'LOAD', text).catch(() => {})
      this.#reader.start()
    } else this.#reader.stop()
    for (const log of this.#logs) isUp ? log.connected() : log.disconnected(error)
  }
}

function scriptOf(text: string): Script {
  return { text, sha: createHash('sha1').update(text).digest('hex') }
}
