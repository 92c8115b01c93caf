/* The lifetime of one subscriber's stream, whatever server it goes through: how it opens, when it wakes, and the ways in which it ends. */

import { hubOf, reportOnce, reserveSlot } from '../../../bus-internals/hub-of.ts'
import type { BusLike, Subscription } from '../../../core/api/bus-like.ts'
import { controlFrame } from '../../../core/api/event.ts'
import { handoverEnd, type PollResult } from '../../../protocol/stream-params.ts'
import { callSafely } from '../../../util/call-safely.ts'
import { hasCode } from '../../../util/errors.ts'
import { onAbort } from '../../../util/on-abort.ts'
import { after } from '../../../util/timer.ts'
import type { BytePump, EndReason, Source } from '../../stream/byte-pump.ts'
import type { Chunk } from '../../stream/chunk.ts'
import { commentBlock, farewellBlock } from '../blocks.ts'
import { type Bytes, errorFrame } from '../feed/encoder.ts'
import { type FeedListener, FrameFeed, type StreamPlan } from '../feed/frame-feed.ts'
import type { StreamClosed, StreamOpened, StreamSettings } from '../options.ts'
import type { StreamClient } from '../request.ts'
import { callUser } from './call-user.ts'
import { OpenStreams } from './open-streams.ts'
import type { PollProgress } from './poll.ts'

/** A poll ends after this much, since a proxy may hold all of it. */
const MAX_POLL_BYTES = 2 ** 20

const OUTAGE = { code: 'backend_unavailable', error: 'the server cannot reach its backend' } as const

/** What takes the chunks of a stream: the pump of its response, or one channel of a response. */
export type Outlet = Pick<
  BytePump,
  | 'bytes'
  | 'isFinishing'
  | 'isInLine'
  | 'canSend'
  | 'send'
  | 'wakeSoon'
  | 'wakeAtTurn'
  | 'finish'
  | 'abort'
  | 'sendAway'
>

export class EventStream<Pump extends Outlet> implements Source, PollProgress, FeedListener {
  readonly feed: FrameFeed
  readonly pump: Pump
  readonly #bus: BusLike
  readonly #streams: OpenStreams
  readonly #settings: StreamSettings
  readonly #client: StreamClient
  /** Copied from `#client`, which a delivery would otherwise have to fetch from memory. */
  readonly #isPoll: boolean
  readonly #bytes: Bytes
  readonly #onError: StreamSettings['onError']
  /** It has left events unread until its turn to write. */
  #hasDeferred = false
  #hasReportedFailure = false
  /** A second subscription, which holds the subscriber's slot while the stream is finishing. */
  #slotHolder: Subscription | undefined
  #forgetSignal: (() => void) | undefined
  #cancelDeadline: (() => void) | undefined

  /** Subscribes, and throws what `subscribe` throws. The stream begins with `pump.start`. */
  constructor(plan: StreamPlan, createPump: (stream: Source & PollProgress) => Pump) {
    const { bus, client } = plan
    OpenStreams.checkLimit(bus)
    this.feed = new FrameFeed(plan, this)
    this.#bus = bus
    this.#streams = OpenStreams.of(bus, hubOf(bus, this.feed.subscription))
    this.#settings = plan.settings
    this.#onError = plan.onError
    this.#client = client
    this.#isPoll = client.isPoll
    this.#bytes = plan.bytes
    this.pump = createPump(this)
    this.#streams.add(this)
    const { lastEventId, from } = plan.subscribeOptions
    if (lastEventId !== undefined || from !== undefined) this.onReplay()
  }

  get hasNews(): boolean {
    return this.feed.hasNews
  }

  /** Catching up after a burst can wait, unless the queue has overflowed again: the publisher would then outrun the client. */
  get isLive(): boolean {
    return this.feed.isUpToDate && (!this.isReplaying || this.feed.subscription.isBehind)
  }

  get isPending(): boolean {
    return !this.isFull && !this.feed.load?.isQueued && !this.feed.isUpToDate
  }

  get isFull(): boolean {
    return this.#isPoll && this.pump.bytes >= MAX_POLL_BYTES
  }

  /** See `OpenStreams`. */
  get position(): number {
    return this.feed.subscription.position
  }

  /** See `OpenStreams`. */
  get isReplaying(): boolean {
    return this.feed.subscription.isReplaying
  }

  opening(): Uint8Array {
    const { cursor, invalid } = this.#client
    if (invalid !== undefined) hubOf(this.#bus).report({ type: 'invalid_last_event_id', value: invalid })
    let text = this.#settings.opening + this.#settings.greeting
    if (!cursor && !this.#bus.closed) text += this.feed.firstCursor(this.#client)
    // In the same chunk as the cursor, which by itself tells a page that it is live.
    if (this.#opensDuringOutage) text += this.feed.countedText(controlFrame('stream_error', OUTAGE))
    return this.#bytes.encode(text)
  }

  onOpened(): void {
    const { signal, onOpen, context } = this.#settings
    const { cursor } = this.#client
    if (signal) this.#forgetSignal = onAbort(signal, () => this.#onAbort())
    context(callUser<StreamOpened>, this.#bus, onOpen, { cursor, resumed: cursor !== undefined })
    if (this.#opensDuringOutage) this.onOutage()
  }

  next(): Chunk | EndReason | undefined {
    this.#hasDeferred = false
    if (this.isFull) return undefined
    if (this.feed.subscription.isBehind) this.onReplay()
    return this.feed.next()
  }

  heartbeat(): Uint8Array {
    const { heartbeat, heartbeatMs } = this.#settings
    const text = heartbeatMs < Infinity ? heartbeat : ''
    return this.#bytes.encode(this.isFull ? text : text + this.feed.cursorUpdate())
  }

  handover(end: (result: PollResult) => string = handoverEnd): Uint8Array {
    const cursor = this.lastCursorUpdate()
    // A client that cannot resume may miss events, so its reader has to see a disconnect.
    return this.#bytes.encode(
      this.#canResume ? cursor + commentBlock(end(this.feed.isUpToDate ? 'done' : 'more')) : '',
    )
  }

  /** Without the cursor block of a handover: the user's next filter may pass events that this one has hidden. */
  farewell(): Uint8Array {
    return this.#bytes.encode(farewellBlock(this.#canResume))
  }

  /** A cursor block for a stream that is about to end, unless the client still lacks a frame before that position. */
  lastCursorUpdate(): string {
    if (!this.#settings.filter && !this.#settings.format) return ''
    return !this.feed.isUpToDate || this.feed.peek() || this.isFull ? '' : this.feed.cursorUpdate()
  }

  /** The response keeps its place among the subscribers until the client has taken it. */
  onFinishing(): void {
    this.feed.close()
    if (this.#bus.ended) return
    const { label } = this.#settings
    try {
      this.#slotHolder = reserveSlot(this.#bus, { label })
    } catch {
      // Another subscriber has taken the slot.
      this.pump.abort('evicted')
    }
  }

  onClosed(reason: EndReason): void {
    this.feed.close()
    void this.#slotHolder?.return()
    this.feed.load?.release()
    this.#streams.delete(this)
    this.#forgetSignal?.()
    this.#cancelDeadline?.()
    // The backend has refused a replay.
    if (this.feed.reader.error) this.onFailure(this.feed.reader.error)
    const closed = { reason, frames: this.feed.frameCount, bytes: this.pump.bytes, lastId: this.feed.lastId }
    const { onClose, context } = this.#settings
    context(callUser<StreamClosed>, this.#bus, onClose, closed)
  }

  /** See `DeferredReads`. */
  sendDeferred(): void {
    if (!this.#hasDeferred) return
    this.#hasDeferred = false
    const { firstFreshId } = this.#streams.deferredReads
    while (this.pump.canSend && !this.isFull) {
      const chunk = this.feed.nextBefore(firstFreshId)
      if (!chunk) break
      this.pump.send(chunk)
    }
    if (!this.pump.canSend || this.feed.peek()) this.pump.wakeSoon()
  }

  /** See `OpenStreams`. */
  evict(): void {
    // A stream that is finishing holds nothing of the ring.
    if (this.pump.isFinishing) return
    this.feed.subscription.evict()
    this.pump.abort('evicted')
  }

  /** The client has `closeTimeoutMs` to take what is left. */
  onBusClose(hadEnded: boolean): void {
    const { closeTimeoutMs } = this.#settings
    this.feed.endedBeforeClose = hadEnded
    this.sendDeferred()
    const cutOff = () => this.pump.abort('closed')
    if (closeTimeoutMs === 0) cutOff()
    else this.#cancelDeadline ??= after(closeTimeoutMs, cutOff)
  }

  /**
   * A disconnect tells the client that it is not up to date, and lets it try another server. Here, its replay waits for the backend. A
   * client that cannot resume stays, since it might lose events.
   */
  onOutage(): void {
    this.sendDeferred()
    if (!this.#canResume || this.#bus.ended) return
    this.pump.sendAway('unavailable')
    this.pump.finish('error')
  }

  get #canResume(): boolean {
    const hasCursor = this.feed.lastId !== undefined || this.#client.cursor !== undefined
    return this.#settings.cursor !== false && (hasCursor || this.#settings.snapshot !== undefined)
  }

  /** The opening has given the client its first cursor, and no replay or snapshot would make it wait for the backend. */
  get #opensDuringOutage(): boolean {
    if (this.feed.lastId === undefined || this.#client.cursor || this.#bus.ended) return false
    return this.#hasOutage
  }

  get #hasOutage(): boolean {
    return hubOf(this.#bus, this.feed.subscription).store?.backend?.outage.isProlonged === true
  }

  /** A format is user code that reads the event's data, so it runs as promptly under load as otherwise. */
  onFrame(): void {
    this.#hasDeferred =
      this.pump.isInLine &&
      !this.#settings.format &&
      this.#streams.deferredReads.allows(this.feed.subscription)
    if (this.#hasDeferred) this.pump.wakeAtTurn()
    else this.pump.wakeSoon(this.#streams)
  }

  onEphemeral(): void {
    this.pump.wakeSoon(this.#streams)
  }

  onReplay(): void {
    this.#streams.makeRoomFor(this)
  }

  onFailure(error: unknown): void {
    if (hasCode(error, OUTAGE.code) || this.#hasOutage) this.pump.sendAway('unavailable')
    if (this.#hasReportedFailure) return
    this.#hasReportedFailure = true
    const onError = this.#onError
    reportOnce(this.#bus, error, onError !== undefined)
    if (onError) callSafely(() => this.#settings.context(onError, error), 'onError')
  }

  #onAbort(): void {
    this.sendDeferred()
    const frame = errorFrame(this.#settings.signal?.reason)
    this.pump.finish('aborted', frame && this.#bytes.encode(this.feed.countedText(frame)))
  }
}
