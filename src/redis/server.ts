/**
 * What this process holds on one Redis server: a connection for commands and one for announcements, shared by all streams there.
 *
 * The two are lost and reopened together, so that they always lead to the same server.
 */

import { after } from '../util/timer.ts'
import { databaseOf } from './client.ts'
import { Connection } from './connection.ts'
import type { Address, Target } from './dialer.ts'
import { broadcastPrefix, parseAnnouncement } from './entries.ts'
import { explain, messageOf, RedisRefusal, replyCodeOf } from './errors.ts'
import { scripts } from './scripts.ts'
import { StreamReader } from './stream-reader.ts'
import type { WatchedStream } from './watched-stream.ts'

const FIRST_PAUSE_MS = 50
const LONGEST_PAUSE_MS = 1000

/** The connections of one attempt. */
interface Link {
  readonly database: number
  readonly commands: Connection
  readonly subscriber: Connection
  readonly reader: StreamReader
  /** Streams that the server has unsubscribed. Unsubscribing again could be confused with its next such notice. */
  readonly dropped: WeakSet<WatchedStream>
  /** The reader's, while it runs. */
  blocking?: Connection
}

export interface ServerHost {
  dial(): Promise<Target>
  /** The server says that it no longer has a slot. */
  onSlotMoved(): void
  /** The server is down or silent, so a replica may take over. */
  onUnreachable(): void
}

export class RedisServer {
  readonly streams = new Map<string, WatchedStream>()
  /** Undefined for the server that the user's client leads to. */
  readonly address: Address | undefined
  readonly #host: ServerHost
  /** A command may have keys of one slot only, which rules out the fallback reader. */
  #isSharded: boolean
  #link: Link | undefined
  #isUp = false
  #isClosed = false
  #lastError: unknown
  #failures = 0
  #cancelRetry = () => {}
  #needsPrimary = false
  /** The server's ID for the last command connection, and the server process that it belongs to. */
  #previous = { clientId: '', runId: '' }

  constructor(host: ServerHost, address: Address | undefined) {
    this.address = address
    this.#host = host
    this.#isSharded = address !== undefined
    void this.#open()
  }

  /** Undefined while the server is down. */
  get link(): Pick<Link, 'database' | 'reader'> | undefined {
    return this.#isUp ? this.#link : undefined
  }

  get hasFailed(): boolean {
    return this.#lastError !== undefined
  }

  add(stream: WatchedStream): void {
    this.streams.set(stream.key, stream)
    if (this.#isUp) void this.#subscribe(this.#link as Link, stream)
    else if (this.#lastError) stream.setUnavailable(this.#lastError)
  }

  delete(stream: WatchedStream): void {
    this.streams.delete(stream.key)
    const link = this.#link
    if (link && this.#isUp && !link.reader.unsubscribed.delete(stream) && !link.dropped.delete(stream)) {
      link.subscriber.unsubscribe(stream.key).catch(() => {})
    }
  }

  async send(args: readonly string[]): Promise<unknown> {
    const link = this.#link
    if (!link || !this.#isUp) throw new Error('Redis is not connected', { cause: this.#lastError })
    try {
      return await link.commands.send(args)
    } catch (error) {
      // A failover may close no connection. The address leads to the new primary, but only for a new connection.
      if (replyCodeOf(error) === 'READONLY' && link === this.#link) {
        this.#needsPrimary = true
        this.#lose(error)
      }
      throw error
    }
  }

  close(): void {
    this.#isClosed = true
    this.#cancelRetry()
    this.#disconnect()
  }

  async #open(): Promise<void> {
    let link: Link | undefined
    try {
      const target = await this.#host.dial()
      if (this.#isClosed) return
      link = this.#connect(target)
      this.#link = link
      await Promise.all([link.commands.ready, link.subscriber.ready])
      await this.#greet(link.commands)
    } catch (error) {
      if (link === this.#link && !this.#isClosed) this.#lose(error)
      return
    }
    if (link !== this.#link) return
    this.#isUp = true
    this.#failures = 0
    this.#lastError = undefined
    for (const stream of this.streams.values()) void this.#subscribe(link, stream)
  }

  #connect(target: Target): Link {
    const onLost = (error: unknown) => this.#lose(error)
    const commands = new Connection(target, { onLost, onSlow: () => this.#host.onUnreachable() })
    const link: Link = {
      database: databaseOf(target.model),
      commands,
      dropped: new WeakSet(),
      subscriber: new Connection(target, {
        onLost,
        onMessage: (key, message) => this.#onMessage(link, key, message),
        onSlotMoved: (key) => this.#onSlotMoved(link, key),
      }),
      reader: new StreamReader({
        streams: this.streams,
        commands,
        connect: () => {
          link.blocking = new Connection(target, { onLost })
          return link.blocking
        },
        onCrossSlot: () => {
          this.#isSharded = true
          link.reader.stop()
          for (const stream of link.reader.unsubscribed) void this.#subscribe(link, stream)
        },
      }),
    }
    if (this.#isSharded) link.reader.stop()
    return link
  }

  /** Throws if the server will not do. */
  async #greet(commands: Connection): Promise<void> {
    // Some users may not run these commands, and go without the reply.
    const ask = (...args: string[]) => commands.send(args).then(String, () => '')
    const [clientId, info] = await Promise.all([ask('CLIENT', 'ID'), ask('INFO')])
    const version = /^redis_version:([0-6]\.\S*)/m.exec(info)?.[1]
    if (version)
      throw new RedisRefusal(
        'backend_unsupported',
        `Redis 7 or later is required, but the server is ${version}`,
      )
    if (/^loading:1/m.test(info)) throw new Error('LOADING Redis is loading its data')
    if (this.#needsPrimary && info.includes('role:slave')) throw new Error('READONLY this Redis is a replica')
    const runId = /run_id:\w+/.exec(info)?.[0] ?? ''
    const previous = this.#previous
    // Redis may still have to read commands of the lost connection. They must not run after what is sent now.
    if (previous.clientId && runId && runId === previous.runId)
      await ask('CLIENT', 'KILL', 'ID', previous.clientId)
    this.#previous = { clientId, runId }
    // Ahead of the first call, or a thousand buses that open together would each send the text.
    for (const { text } of Object.values(scripts())) void ask('SCRIPT', 'LOAD', text)
  }

  /** A stream becomes available only once hints flow. Its followers then sync, and so miss nothing in between. */
  async #subscribe(link: Link, stream: WatchedStream): Promise<void> {
    link.dropped.delete(stream)
    const refusal = await link.subscriber.subscribe(stream.key).then(
      () => undefined,
      (error) => error,
    )
    if (!this.#isCurrent(link, stream)) return
    const code = refusal && replyCodeOf(refusal)
    if (!refusal) link.reader.unsubscribed.delete(stream)
    else if (code !== 'NOPERM' && code !== 'ERR') {
      // The slot has moved, or the cluster is down.
      if (code === 'MOVED') this.#host.onSlotMoved()
      else {
        this.#host.onUnreachable()
        stream.setUnavailable(refusal)
      }
      this.#subscribeLater(link, stream)
      return
    } else {
      const obstacle = await this.#obstacleToReading(link, stream, refusal)
      if (!this.#isCurrent(link, stream)) return
      if (obstacle) {
        stream.setUnavailable(obstacle)
        this.#subscribeLater(link, stream)
        return
      }
      link.reader.unsubscribed.add(stream)
    }
    stream.setAvailable()
  }

  /** Why the fallback reader cannot replace a refused subscription, if it cannot. */
  async #obstacleToReading(link: Link, { key }: WatchedStream, refusal: unknown): Promise<unknown> {
    if (this.#isSharded) {
      if (replyCodeOf(refusal) !== 'NOPERM') {
        return new RedisRefusal(
          'backend_unsupported',
          `${messageOf(refusal)} (Redis Cluster needs sharded Pub/Sub)`,
          refusal,
        )
      }
      const advice =
        'on Redis Cluster, the ACL user needs +@pubsub and a channel pattern that matches its keys'
      return new RedisRefusal('permission_denied', `${messageOf(refusal)} (${advice})`, refusal)
    }
    return link.commands.send(['XREAD', 'STREAMS', key, '$']).then(
      () => undefined,
      (error) => (replyCodeOf(error) === 'NOPERM' ? explain(error, key) : undefined),
    )
  }

  #onMessage(link: Link, key: string, message: string): void {
    const stream = this.streams.get(key)
    if (!stream) return
    const prefix = broadcastPrefix(link.database)
    if (message.startsWith(prefix)) {
      for (const follower of stream.followers) follower.onBroadcast(message.slice(prefix.length))
      return
    }
    const announcement = parseAnnouncement(message)
    // All databases of a server share its channels.
    if (announcement?.database !== link.database) return
    stream.advance(announcement.epoch, announcement.lastId)
    stream.hint(announcement.entries)
  }

  #onSlotMoved(link: Link, key: string | undefined): void {
    this.#host.onSlotMoved()
    const stream = key === undefined ? undefined : this.streams.get(key)
    if (!stream) return
    link.dropped.add(stream)
    // In case the slot has come back. Usually the stream is on another server by then.
    this.#subscribeLater(link, stream)
  }

  #subscribeLater(link: Link, stream: WatchedStream): void {
    after(LONGEST_PAUSE_MS, () => this.#isCurrent(link, stream) && void this.#subscribe(link, stream))
  }

  #isCurrent(link: Link, stream: WatchedStream): boolean {
    return link === this.#link && this.streams.get(stream.key) === stream
  }

  #lose(error: unknown): void {
    this.#disconnect(error)
    this.#lastError = error
    // With jitter, so that a crowd of processes does not come back in step.
    const pause = Math.min(FIRST_PAUSE_MS * 2 ** this.#failures++, LONGEST_PAUSE_MS)
    this.#cancelRetry = after(pause * (0.75 + Math.random() / 2), () => void this.#open(), 'awaited')
    for (const stream of this.streams.values()) {
      // Repeating it for every attempt would cost an outage time for every open bus.
      const isKnown =
        stream.status?.isAvailable === false && messageOf(stream.status.error) === messageOf(error)
      if (!isKnown) stream.setUnavailable(error)
    }
    this.#host.onUnreachable()
  }

  #disconnect(cause?: unknown): void {
    const link = this.#link
    this.#link = undefined
    this.#isUp = false
    link?.reader.stop()
    for (const connection of [link?.commands, link?.subscriber, link?.blocking]) connection?.close(cause)
  }
}
