/* Merges channels into one response. They take turns, a chunk each, so that a flooded channel delays no other. */

import { type ChannelEntry, markerBlock } from '../../../protocol/channels.ts'
import { handoverEnd, type PollResult } from '../../../protocol/stream-params.ts'
import { createError } from '../../../util/errors.ts'
import { onAbort } from '../../../util/on-abort.ts'
import { now } from '../../../util/timer.ts'
import type { BytePump, EndReason, Source } from '../../stream/byte-pump.ts'
import { CHUNK_BYTES, type Chunk, partsOf } from '../../stream/chunk.ts'
import { commentBlock, farewellBlock, HEARTBEAT } from '../blocks.ts'
import type { Bytes } from '../feed/encoder.ts'
import { LOAD_BUDGET_BYTES, LoadBudget } from '../feed/load-budget.ts'
import { CURSOR_MS, createPump, type PollProgress } from '../responses/poll.ts'
import { Channel, type ChannelHost } from './channel.ts'
import type { ChannelEndpoint } from './channel-options.ts'

/** A poll that has something for its client begins no more loads after this long, since a proxy may hold all of it. */
const POLL_LOADING_MS = 2000

/** The block that selects each position. Shared, so that clients with the same channels also share joined chunks. */
const selectors: Uint8Array[] = []

export class Multiplexer implements Source, PollProgress, ChannelHost {
  readonly pump: BytePump
  readonly endpoint: ChannelEndpoint
  readonly bytes: Bytes
  readonly isPoll: boolean
  readonly budget = new LoadBudget()
  readonly startedAt = now()
  readonly #channels: readonly Channel[]
  /** The channels that may have something to write, linked in the order of their turns. */
  #first: Channel | undefined
  #last: Channel | undefined
  #selected: Channel | undefined
  #openCount: number
  #lastEndReason: EndReason = 'ended'
  #cursorsRefreshedAt = now()
  #forgetSignal: (() => void) | undefined

  /** Nothing is resolved before `pump.start`. */
  constructor(
    endpoint: ChannelEndpoint,
    entries: readonly ChannelEntry[],
    pollMs: number | undefined,
    bytes: Bytes,
  ) {
    this.endpoint = endpoint
    this.bytes = bytes
    this.isPoll = pollMs !== undefined
    this.pump = createPump(this, endpoint.settings, pollMs, bytes)
    this.#channels = entries.map((entry, position) => new Channel(this, position, entry))
    this.#openCount = entries.length
  }

  get isLive(): boolean {
    return this.#channels.every(({ stream }) => stream?.isLive ?? true)
  }

  get isPending(): boolean {
    return this.#channels.some(({ isPending }) => isPending)
  }

  get hasNews(): boolean {
    return this.#channels.some(({ stream, isPending }) => !isPending && (stream?.hasNews ?? true))
  }

  get isFull(): boolean {
    return this.budget.hasQueue || this.#channels.some(({ stream }) => stream?.isFull)
  }

  failOverdue(): number {
    const time = now()
    let nextAt = Infinity
    for (const channel of this.#channels) {
      if (!channel.isPending) continue
      if (channel.overdueAt > time) nextAt = Math.min(nextAt, channel.overdueAt)
      else {
        // The queue is left to the next poll. A channel that took this one's place would delay the poll again.
        if (this.budget.hasQueue) this.budget.close()
        channel.fail(
          createError('resolver_timeout', 'the channel held up a poll in which other channels have events'),
        )
      }
    }
    return nextAt - time
  }

  opening(): Uint8Array {
    return this.bytes.encode(this.endpoint.settings.opening)
  }

  onOpened(): void {
    this.#forgetSignal = onAbort(this.endpoint.settings.signal, () => this.pump.finish('aborted'))
    for (const channel of this.#channels) {
      if (!channel.isFinishing) channel.resolve()
    }
  }

  next(): Chunk | EndReason | undefined {
    // Not left to the heartbeat: while one channel is busy, there is none.
    if (now() - this.#cursorsRefreshedAt >= CURSOR_MS) this.#refreshCursors()
    if (this.isPoll && this.#hasLoadedEnough) this.budget.close()
    const chunks: Uint8Array[] = []
    let size = 0
    while (size < CHUNK_BYTES && this.#first) {
      const channel = this.#first
      this.#first = channel.nextInTurn
      // Cleared first, since the channel may schedule itself while it is read.
      channel.isScheduled = false
      const chunk = channel.next()
      if (!chunk) continue
      this.schedule(channel)
      if (channel !== this.#selected) {
        const selector = this.#select(channel)
        chunks.push(selector)
        size += selector.length
      }
      chunks.push(...partsOf(chunk))
      size += chunk.length
    }
    if (chunks.length === 0) return this.#openCount === 0 ? this.#lastEndReason : undefined
    if (chunks.length === 1) return chunks[0]
    return { parts: chunks, length: size }
  }

  sendDeferred(): void {
    for (const { stream } of this.#channels) stream?.sendDeferred()
  }

  send(channel: Channel, chunk: Chunk): void {
    if (channel !== this.#selected) this.pump.send(this.#select(channel))
    this.pump.send(chunk)
  }

  heartbeat(): Uint8Array {
    this.#refreshCursors()
    return this.bytes.encode(this.endpoint.settings.heartbeatMs < Infinity ? HEARTBEAT : '')
  }

  handover(end: (result: PollResult) => string = handoverEnd): Uint8Array {
    let text = ''
    for (const channel of this.#channels) {
      const cursor = channel.lastCursorUpdate()
      if (cursor) text += markerBlock(channel.position) + cursor
    }
    const isUpToDate = this.#channels.every((channel) => channel.isUpToDate)
    return this.bytes.encode(text + commentBlock(end(isUpToDate ? 'done' : 'more')))
  }

  farewell(): Uint8Array {
    return this.bytes.encode(farewellBlock(true))
  }

  /** The channels keep their subscriptions, and with them their places, until the client has taken the response. */
  onFinishing(): void {}

  onClosed(reason: EndReason): void {
    this.#forgetSignal?.()
    this.budget.close()
    for (const channel of this.#channels) channel.close(reason)
  }

  schedule(channel: Channel): void {
    if (channel.isScheduled) return
    channel.isScheduled = true
    channel.nextInTurn = undefined
    if (this.#first) (this.#last as Channel).nextInTurn = channel
    else this.#first = channel
    this.#last = channel
  }

  onChannelEnded(reason: EndReason, isOverdue: boolean): void {
    this.#lastEndReason = reason
    // As at a shutdown, which a stuck client must not hold up.
    if (--this.#openCount === 0 && reason === 'closed') {
      this.pump.limitStall(Math.max(1, isOverdue ? 0 : this.endpoint.settings.closeTimeoutMs))
    }
  }

  /** The queued channels are left to the next poll. */
  get #hasLoadedEnough(): boolean {
    if (this.pump.bytes >= LOAD_BUDGET_BYTES) return true
    return this.budget.hasQueue && now() - this.startedAt >= POLL_LOADING_MS && this.budget.hasDelivered
  }

  #refreshCursors(): void {
    this.#cursorsRefreshedAt = now()
    for (const channel of this.#channels) channel.refreshCursor()
  }

  /** Returns the block that tells the client. */
  #select(channel: Channel): Uint8Array {
    const { position } = channel
    this.#selected = channel
    selectors[position] ??= this.bytes.encodeUnpooled(markerBlock(position))
    return selectors[position]
  }
}
