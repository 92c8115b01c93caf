/*
 * The stream of one subscriber, from its opening to its end, whatever server it goes through.
 *
 * The opening is `retry:` and, for a client without a cursor, a cursor block. After it, frames leave in chunks of whole
 * frames, up to 64 KiB each. What the client does not take stays in the subscription's queue, and counts there.
 *
 * A client that takes bytes is not slow: if events come faster than its queue is read, the subscription goes on out of
 * the ring. If that happens during a replay, the client still gets one `replay_complete`, after all that it had missed.
 *
 * With the option `snapshot`, frames come from a `SnapshotReader`. Nothing that moves the client's cursor is written before a
 * snapshot that it needs: if the connection broke between the two, the client would never get the snapshot.
 */

import { hooksOf, isDurable, reportOnce, reserveSlot } from '../../access/hooks.ts'
import { SubscriptionReader } from '../../access/subscription-reader.ts'
import type { BusLike, SubscribeOptions, Subscription } from '../../core/bus-like.ts'
import { type BusEvent, controlFrame, type Frame, type StateResyncRequired } from '../../core/event.ts'
import { cursorAfterGap, replayComplete } from '../../core/replay.ts'
import { handoverEnd, type PollResult, REPLAY_END } from '../../protocol/stream-params.ts'
import { callSafely } from '../../util/call-safely.ts'
import { onAbort } from '../../util/on-abort.ts'
import { after } from '../../util/timer.ts'
import type { Cursor } from '../../wire/last-event-id/index.ts'
import type { BytePump, EndReason, Source } from '../stream/byte-pump.ts'
import { CHUNK_BYTES } from '../stream/chunk.ts'
import { callUser } from './call-user.ts'
import { type Bytes, type EncodedFrame, errorFrame, FrameEncoder } from './encoder.ts'
import { EphemeralBuffer } from './ephemeral-buffer.ts'
import { joined } from './join.ts'
import type { Load, LoadKind } from './load-budget.ts'
import { OpenStreams } from './open-streams.ts'
import {
  commentBlock,
  HEARTBEAT,
  type StreamClosed,
  type StreamOpened,
  type StreamSettings,
} from './options.ts'
import type { PollProgress } from './poll.ts'
import type { StreamClient } from './request.ts'
import { SnapshotReader } from './snapshot-reader.ts'

/** A larger frame is a chunk of its own. Copying the frames of a large replay would make V8 collect the whole heap every 64 MB. */
const MAX_JOINED_BYTES = 8192

/** A poll ends after this much, since a proxy may hold all of it. */
const MAX_POLL_BYTES = 2 ** 20

const OUTAGE = { code: 'backend_unavailable', error: 'the server cannot reach its backend' } as const

/** What takes the chunks of a stream: the pump of its response, or one channel of a response. */
export type Outlet = Pick<
  BytePump,
  'bytes' | 'isFinishing' | 'isInLine' | 'wake' | 'wakeSoon' | 'wakeAtTurn' | 'finish' | 'abort'
>

/** What a stream gets that shares its response with others. */
export interface SharedResponse {
  readonly load: Load
  /** Replaces the option `onError`. */
  readonly onError: ((error: unknown) => void) | undefined
}

export class EventStream<Pump extends Outlet> implements Source, PollProgress {
  readonly pump: Pump
  hasNews = false
  readonly #bus: BusLike
  readonly #streams: OpenStreams
  readonly #settings: StreamSettings
  readonly #client: StreamClient
  /** Copied from `#client`, which a delivery would otherwise have to fetch from memory. */
  readonly #isPoll: boolean
  readonly #bytes: Bytes
  readonly #encoder: FrameEncoder
  readonly #reader: SubscriptionReader | SnapshotReader
  /** The same as `#reader`, with the option `snapshot`. */
  readonly #snapshotReader: SnapshotReader | undefined
  /** Only for a client that asked for ephemeral events. */
  readonly #ephemeral: EphemeralBuffer | undefined
  /** Only for a stream that shares its response, and whose snapshots or replays take memory of their own. */
  readonly #load: Load | undefined
  readonly #onError: StreamSettings['onError']
  /** The position at which the subscription began. */
  readonly #startId: number
  /** The last id that was written. */
  #lastId: number | undefined
  #frameCount = 0
  /** It has left events unread until its turn to write. */
  #hasDeferred = false
  #hasSaidEnded = false
  #hasReportedFailure = false
  /** Set when the bus closes: it had ended before, so the client still has to hear of the end. */
  #endedBeforeClose = false
  /** Counts the replay, until the client has its `replay_complete`. Undefined where there is none. */
  #replay: ReplayTally | undefined
  /** The next frame, if it did not fit into the last chunk. */
  #upcoming: EncodedFrame | null = null
  /** A second subscription, which holds the subscriber's slot while the stream is finishing. */
  #slotHolder: Subscription | undefined
  #forgetSignal: (() => void) | undefined
  #cancelDeadline: (() => void) | undefined

  /**
   * Subscribes as `subscribeOptions` say, and throws what `subscribe` throws. The stream begins with `pump.start`.
   */
  constructor(
    bus: BusLike,
    subscribeOptions: SubscribeOptions,
    client: StreamClient,
    settings: StreamSettings,
    bytes: Bytes,
    createPump: (stream: Source & PollProgress) => Pump,
    shared?: SharedResponse,
  ) {
    OpenStreams.checkLimit(bus)
    const options: SubscribeOptions = { ...subscribeOptions, onEvicted: 'end-at-gap' }
    const onReady = this.#onReady.bind(this)
    // A format may redact events, and knows nothing of these.
    if (client.wantsEphemeral && !settings.format && settings.data === 'envelope') {
      this.#ephemeral = new EphemeralBuffer()
      options.onEphemeral = (event) => {
        this.#ephemeral?.add(this.#encoder.ephemeral(event))
        this.pump.wakeSoon(this.#streams)
      }
    }
    if (settings.snapshot) {
      // A format may leave out events, and a client whose view has changed may be past a recent snapshot.
      const freshness = settings.format || settings.view !== undefined ? 'current' : 'recent'
      this.#snapshotReader = new SnapshotReader(
        bus,
        options,
        settings.snapshot,
        freshness,
        settings.context,
        onReady,
        (error) => this.#reportFailure(error),
      )
    }
    this.#reader = this.#snapshotReader ?? new SubscriptionReader(bus.subscribe(options), onReady)
    this.#bus = bus
    this.#load = settings.snapshot || isDurable(bus) ? shared?.load : undefined
    const hooks = hooksOf(bus, this.#reader.subscription)
    this.#streams = OpenStreams.of(bus, hooks)
    this.#settings = settings
    this.#onError = shared ? shared.onError : settings.onError
    this.#client = client
    this.#isPoll = client.isPoll
    this.#bytes = bytes
    this.#encoder = new FrameEncoder(hooks, settings, bytes)
    this.#startId = this.#reader.subscription.lastDeliveredId
    this.pump = createPump(this)
    this.#streams.add(this)
    const { lastEventId, from } = subscribeOptions
    if (lastEventId !== undefined || from !== undefined) {
      this.#replay = new ReplayTally()
      this.#streams.makeRoomFor(this)
    }
  }

  get isPending(): boolean {
    return !this.isFull && !this.#load?.isQueued && !this.isUpToDate
  }

  /** The client needs no snapshot, and has the end of its replay. */
  get isUpToDate(): boolean {
    return this.#replay === undefined && !this.needsSnapshot && !this.#upcoming?.completesReplay
  }

  get needsSnapshot(): boolean {
    return this.#snapshotReader?.needsSnapshot === true
  }

  get isFull(): boolean {
    return this.#isPoll && this.pump.bytes >= MAX_POLL_BYTES
  }

  /** See `OpenStreams`. */
  get position(): number {
    return this.#reader.subscription.position
  }

  /** See `OpenStreams`. */
  get isReplaying(): boolean {
    return this.#reader.subscription.isReplaying
  }

  opening(): Uint8Array {
    const { cursor, invalid } = this.#client
    if (invalid !== undefined) hooksOf(this.#bus).report({ type: 'invalid_last_event_id', value: invalid })
    let text = this.#settings.opening
    if (!cursor && !this.#bus.closed) text += this.#firstCursor()
    // In the same chunk as the cursor, which by itself tells a page that it is live.
    if (this.#opensDuringOutage) text += this.#countedText(controlFrame('stream_error', OUTAGE))
    return this.#bytes.encode(text)
  }

  onOpened(): void {
    const { signal, onOpen, context } = this.#settings
    const { cursor } = this.#client
    if (signal) this.#forgetSignal = onAbort(signal, () => this.#onAbort())
    context(callUser<StreamOpened>, this.#bus, onOpen, { cursor, resumed: cursor !== undefined })
    if (this.#opensDuringOutage) this.onOutage()
  }

  next(): Uint8Array | EndReason | undefined {
    this.#hasDeferred = false
    if (this.isFull) return undefined
    if (this.#reader.subscription.isBehind) this.#streams.makeRoomFor(this)
    const first = this.#peek()
    if (!first) return this.#takeEphemeral() ?? this.#endReason()
    this.#take(first)
    // Most often there is one frame, and no list is made.
    let next = this.#peek()
    let size = first.bytes.length
    if (!next || size > MAX_JOINED_BYTES || !joins(size, next)) return first.bytes
    const chunks = [first.bytes]
    for (; next && joins(size, next); next = this.#peek()) {
      this.#take(next)
      chunks.push(next.bytes)
      size += next.bytes.length
    }
    return joined(this.#bytes, chunks, size)
  }

  heartbeat(): Uint8Array {
    const { heartbeatEvent, heartbeatMs } = this.#settings
    let text = ''
    if (heartbeatMs < Infinity) text = heartbeatEvent ? `event: ${heartbeatEvent}\ndata: {}\n\n` : HEARTBEAT
    return this.#bytes.encode(text + this.#cursorUpdate())
  }

  handover(end: (result: PollResult) => string = handoverEnd): Uint8Array {
    const cursor = this.lastCursorUpdate()
    // A client that cannot resume may miss events, so its reader has to see a disconnect.
    return this.#bytes.encode(
      this.#canResume ? cursor + commentBlock(end(this.isUpToDate ? 'done' : 'more')) : '',
    )
  }

  /** A cursor block for a stream that is about to end, unless the client still lacks a frame before that position. */
  lastCursorUpdate(): string {
    if (!this.#settings.filter && !this.#settings.format) return ''
    return !this.isUpToDate || this.#peek() || this.#load?.isQueued ? '' : this.#cursorUpdate()
  }

  /** The response keeps its place among the subscribers until the client has taken it. */
  onFinishing(): void {
    this.#reader.close()
    this.#upcoming = null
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
    this.#reader.close()
    void this.#slotHolder?.return()
    this.#load?.release()
    this.#streams.delete(this)
    this.#forgetSignal?.()
    this.#cancelDeadline?.()
    // The backend has refused a replay.
    if (this.#reader.error) this.#reportFailure(this.#reader.error)
    const closed = { reason, frames: this.#frameCount, bytes: this.pump.bytes, lastId: this.#lastId }
    const { onClose, context } = this.#settings
    context(callUser<StreamClosed>, this.#bus, onClose, closed)
  }

  /** See `DeferredReads`. */
  readDeferred(): void {
    if (this.#hasDeferred) this.pump.wake()
  }

  /** See `OpenStreams`. */
  evict(): void {
    // A stream that is finishing holds nothing of the ring.
    if (this.pump.isFinishing) return
    this.#reader.subscription.evict()
    this.pump.abort('evicted')
  }

  /** The client has `closeTimeoutMs` to take what is left. */
  onBusClose(hadEnded: boolean): void {
    const { closeTimeoutMs } = this.#settings
    this.#endedBeforeClose = hadEnded
    if (this.#hasDeferred) this.pump.wakeSoon()
    const cutOff = () => this.pump.abort('closed')
    if (closeTimeoutMs === 0) cutOff()
    else this.#cancelDeadline ??= after(closeTimeoutMs, cutOff)
  }

  /**
   * A disconnect tells the client that it is not up to date, and lets it try another server. Here, its replay waits for the backend. A
   * client that cannot resume stays, since it might lose events.
   */
  onOutage(): void {
    if (this.#canResume && !this.#bus.ended) this.pump.finish('error')
  }

  get #canResume(): boolean {
    const hasCursor = this.#lastId !== undefined || this.#client.cursor !== undefined
    return this.#settings.cursor !== false && (hasCursor || this.#snapshotReader !== undefined)
  }

  /** The opening has given the client its first cursor, and no replay or snapshot would make it wait for the backend. */
  get #opensDuringOutage(): boolean {
    if (this.#lastId === undefined || this.#client.cursor || this.#bus.ended) return false
    return hooksOf(this.#bus, this.#reader.subscription).outage?.isProlonged === true
  }

  /** A format is user code that reads the event's data, so it runs as promptly under load as otherwise. */
  #onReady(): void {
    this.#hasDeferred =
      this.pump.isInLine &&
      !this.#settings.format &&
      this.#streams.deferredReads.allows(this.#reader.subscription)
    if (this.#hasDeferred) this.pump.wakeAtTurn()
    else this.pump.wakeSoon(this.#streams)
  }

  #reportFailure(error: unknown): void {
    if (this.#hasReportedFailure) return
    this.#hasReportedFailure = true
    const onError = this.#onError
    reportOnce(this.#bus, error, onError !== undefined)
    if (onError) callSafely(() => this.#settings.context(onError, error), 'onError')
  }

  #onAbort(): void {
    this.readDeferred()
    const frame = errorFrame(this.#settings.signal?.reason)
    this.pump.finish('aborted', frame && this.#bytes.encode(this.#countedText(frame)))
  }

  /** For a client without a valid cursor: with this, its next request resumes, even if no event comes until then. */
  #firstCursor(): string {
    const { earliestAvailableId, epoch } = this.#bus
    const resync = controlFrame('state_resync_required', {
      reason: 'invalid_cursor',
      earliestAvailableId,
      epoch,
      ...(this.#snapshotReader && { snapshot: true }),
    })
    const text = this.#client.invalid === undefined ? '' : this.#countedText(resync)
    if (this.#snapshotReader) return text
    return text + this.#cursorBlock(this.#startId, this.#reader.subscription.epoch)
  }

  /** Moves the cursor past filtered events. Otherwise the client's would leave the ring at some time. */
  #cursorUpdate(): string {
    const { position, epoch } = this.#reader.subscription
    const mayMove = !this.needsSnapshot && !this.isFull && !this.#load?.isQueued
    return mayMove && position > (this.#lastId ?? this.#startId) ? this.#cursorBlock(position, epoch) : ''
  }

  /** A cursor block, if the stream has such blocks. */
  #cursorBlock(id: number, epoch: string): string {
    const block = this.#encoder.cursor(id, epoch)
    if (block) this.#lastId = id
    return block
  }

  /** The next frame that has something to write, if it is there. */
  #peek(): EncodedFrame | null {
    while (!this.#upcoming) {
      const frame = this.#load ? this.#readWithin(this.#load) : this.#read()
      if (!frame) break
      this.hasNews ||= frame.type !== 'replay_complete'
      this.#upcoming = frame.id === undefined ? this.#encodeControl(frame) : this.#encodeEvent(frame)
    }
    return this.#upcoming
  }

  #read(): Frame | undefined {
    return this.#reader.next() ?? this.#closingFrame()
  }

  /** Reading is what starts a load, so a read that may start one waits for room in the budget. */
  #readWithin(load: Load): Frame | undefined {
    const kind = this.#nextLoad()
    if (!kind) load.release()
    else if (!load.acquire(kind)) return undefined
    const frame = this.#read()
    if (frame) load.onArrived()
    // A filter may have dropped the rest of a replay.
    else if (!this.#nextLoad()) load.release()
    else load.onWaiting()
    return frame
  }

  /** What the next read loads, or takes from an earlier load. */
  #nextLoad(): LoadKind | undefined {
    if (this.needsSnapshot) return 'snapshot'
    if (!isDurable(this.#bus)) return undefined
    const { subscription } = this.#reader
    if (!subscription.isReplaying)
      return subscription.isBehind && subscription.queued === 0 ? 'replay' : undefined
    const isAtHead = subscription.position === this.#bus.lastEventId && subscription.epoch === this.#bus.epoch
    return isAtHead ? undefined : 'replay'
  }

  /** Ephemeral events come last, so that they never delay the others. */
  #takeEphemeral(): Uint8Array | undefined {
    const chunk = this.#ephemeral?.take(this.#bytes)
    if (chunk) this.hasNews = true
    return chunk
  }

  #take({ lastId }: EncodedFrame): void {
    this.#upcoming = null
    this.#frameCount++
    this.#lastId = lastId ?? this.#lastId
  }

  #encodeEvent(event: BusEvent): EncodedFrame | null {
    const encoded = this.#encoder.event(event, this.#reader.subscription.epoch)
    if (encoded?.isLost && this.#snapshotReader)
      return this.#encodeControl(this.#snapshotReader.replace(event))
    if (encoded) this.#replay?.add(event.id, encoded.lastId !== undefined)
    return encoded
  }

  #encodeControl(frame: Frame): EncodedFrame | null {
    const { position, epoch, isBehind } = this.#reader.subscription
    switch (frame.type) {
      case 'slow_client_warning':
        // Its queue is full because the replay comes first.
        if (this.#replay) return null
        break
      case 'replay_complete': {
        const replay = this.#replay
        if (replay && isBehind && !replay.isContinued) {
          replay.isContinued = true
          return null
        }
        this.#replay = undefined
        // No event of the replay wrote an id. Without a cursor block, the client would ask for the same replay again.
        const encoded = this.#encodeText(frame, replay?.hasWrittenId ? undefined : { id: position, epoch })
        return encoded && { completesReplay: true, ...encoded }
      }
      case 'snapshot':
        return this.#encodeSnapshot(this.#snapshotReader as SnapshotReader)
      case 'state_resync_required':
        if (this.#snapshotReader) {
          this.#replay = undefined
          break
        }
        // In the middle of a stream. Without a cursor block, a client that reconnects would get this frame again.
        if (!this.#replay) return this.#encodeText(frame, cursorAfterGap(frame as StateResyncRequired))
    }
    return this.#encodeText(frame)
  }

  /** The events after the snapshot are a replay like any other. */
  #encodeSnapshot(snapshots: SnapshotReader): EncodedFrame | null {
    const replay = new ReplayTally()
    this.#replay = replay
    this.#streams.makeRoomFor(this)
    try {
      const snapshot = snapshots.handOut()
      this.#load?.onSnapshot(snapshot.length)
      const encoded = this.#encoder.snapshot(snapshot)
      replay.hasWrittenId = encoded?.lastId !== undefined
      return encoded
    } catch (error) {
      // The format threw.
      snapshots.fail(error)
      return null
    }
  }

  /** A control frame, with a cursor block after it if there is a cursor. */
  #encodeText(frame: Frame, cursor?: Required<Cursor>): EncodedFrame | null {
    // A store is not live before it knows that the events after its snapshot have arrived.
    const isAwaited = frame.type === 'replay_complete' && this.#snapshotReader !== undefined
    const text = this.#encoder.control(frame) || (isAwaited ? commentBlock(REPLAY_END) : '')
    const block = cursor ? this.#encoder.cursor(cursor.id, cursor.epoch) : ''
    if (!text && !block) return null
    return { bytes: this.#bytes.encode(text + block), lastId: block ? cursor?.id : undefined }
  }

  /** The `replay_complete` of a replay that was continued, then `stream_ended`, for when the subscription has nothing more for now. */
  #closingFrame(): Frame | undefined {
    const reason = this.#endReason()
    if (reason === 'error' || reason === 'evicted') return undefined
    if (this.#replay?.isContinued) return this.#replay.completion
    const hasEnded = reason === 'ended' ? this.#bus.ended : reason === 'closed' && this.#endedBeforeClose
    if (!hasEnded || this.#hasSaidEnded) return undefined
    this.#hasSaidEnded = true
    return controlFrame('stream_ended', {})
  }

  /** The reason why nothing more will come, if that is so. */
  #endReason(): EndReason | undefined {
    const { hasEnded, error, subscription } = this.#reader
    if (!hasEnded) return undefined
    if (error) return 'error'
    if (subscription.evicted) return 'evicted'
    return this.#bus.closed ? 'closed' : 'ended'
  }

  #countedText(frame: Frame): string {
    const text = this.#encoder.control(frame)
    if (text) this.#frameCount++
    return text
  }
}

/** Whether a frame is added to a chunk of this size. */
function joins(size: number, { bytes }: EncodedFrame): boolean {
  return bytes.length <= MAX_JOINED_BYTES && size + bytes.length <= CHUNK_BYTES
}

/** Counts the events of a replay, for the `replay_complete` after it. */
class ReplayTally {
  /** Live traffic has outrun the replay of the subscription: what is still missing comes out of the ring. */
  isContinued = false
  hasWrittenId = false
  #count = 0
  #lastId = 0

  add(id: number, isWritten: boolean): void {
    this.#count++
    this.#lastId = id
    this.hasWrittenId ||= isWritten
  }

  get completion(): Frame {
    return replayComplete(this.#count, this.#lastId)
  }
}
