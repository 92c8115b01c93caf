/*
 * Turns a subscription into the bytes that its client gets, and tracks that client's cursor.
 *
 * Frames leave in chunks of whole frames, up to 64 KiB each. What the client does not take stays in the subscription's queue,
 * and counts there.
 *
 * A client that takes bytes is not slow: if events come faster than its queue is read, the subscription goes on out of
 * the ring. If that happens during a replay, the client still gets one `replay_complete`, after all that it had missed.
 *
 * With the option `snapshot`, frames come from a `SnapshotReader`. Nothing that moves the client's cursor is written before a
 * snapshot that it needs: if the connection broke between the two, the client would never get the snapshot.
 */

import { hubOf, isDurable } from '../../../bus-internals/hub-of.ts'
import { peekEvent, skipEvents } from '../../../bus-internals/queued-events.ts'
import { SubscriptionReader } from '../../../bus-internals/subscription-reader.ts'
import type { BusLike, SubscribeOptions, Subscription } from '../../../core/api/bus-like.ts'
import { type BusEvent, controlFrame, type Frame, type StateResyncRequired } from '../../../core/api/event.ts'
import { cursorAfterGap, replayComplete } from '../../../core/api/resuming.ts'
import { REPLAY_END } from '../../../protocol/stream-params.ts'
import { runSoon } from '../../../util/run-soon.ts'
import type { Cursor } from '../../../wire/last-event-id/index.ts'
import type { EndReason } from '../../stream/byte-pump.ts'
import { CHUNK_BYTES, type Chunk } from '../../stream/chunk.ts'
import { commentBlock, RESUME_NOTICE } from '../blocks.ts'
import type { StreamSettings } from '../options.ts'
import type { StreamClient } from '../request.ts'
import { type Bytes, type EncodedFrame, FrameEncoder } from './encoder.ts'
import { EphemeralBuffer } from './ephemeral-buffer.ts'
import { hasCursorBlock } from './format-ids.ts'
import { joined } from './join.ts'
import type { Load, LoadKind } from './load-budget.ts'
import type { Burst } from './shared-encodings.ts'
import { SnapshotReader } from './snapshot-reader.ts'

/** A larger frame is a chunk of its own. Copying the frames of a large replay would make V8 collect the whole heap every 64 MB. */
const MAX_JOINED_BYTES = 8192

/** What one client is to be sent. */
export interface StreamPlan {
  readonly bus: BusLike
  readonly subscribeOptions: SubscribeOptions
  readonly client: StreamClient
  readonly settings: StreamSettings
  readonly bytes: Bytes
  /** For a channel with snapshots or a durable bus, which shares a budget with the others of its response. */
  readonly load?: Load | undefined
  readonly onError: StreamSettings['onError']
  /** The client sent a cursor, and would take a cursor block at the start for a sign that it was lost. Not so on a channel. */
  readonly confirmsResume?: boolean
}

/** Its methods may be called within a publish, or within `next`. */
export interface FeedListener {
  onFrame(): void
  onEphemeral(): void
  /** The events after a snapshot are about to be read. */
  onReplay(): void
  onFailure(error: unknown): void
}

export class FrameFeed {
  hasNews = false
  /** The last id that was written. */
  lastId: number | undefined
  frameCount = 0
  /** Set when the bus closes: it had ended before, so the client still has to hear of the end. */
  endedBeforeClose = false
  readonly #encoder: FrameEncoder
  readonly reader: SubscriptionReader | SnapshotReader
  /** The same as `reader`, with the option `snapshot`. */
  readonly #snapshotReader: SnapshotReader | undefined
  /** Only for a client that asked for ephemeral events. */
  readonly #ephemeral: EphemeralBuffer | undefined
  /** Only for a stream that shares its response, and whose snapshots or replays take memory of their own. */
  readonly load: Load | undefined
  /** The position at which the subscription began. */
  readonly #startId: number
  #hasSaidEnded = false
  /** Counts the replay, until the client has its `replay_complete`. Undefined where there is none. */
  #replay: ReplayTally | undefined
  /** The next frame, if it did not fit into the last chunk. */
  #upcoming: EncodedFrame | null = null
  /** The client has sent a cursor, and nothing has shown it yet that the stream resumes from there. */
  #isResumeUnconfirmed: boolean
  readonly #hasFormat: boolean
  readonly #bus: BusLike
  readonly #bytes: Bytes
  readonly #listener: FeedListener

  /** Subscribes, and throws what `subscribe` throws. */
  constructor(plan: StreamPlan, listener: FeedListener) {
    const { bus, subscribeOptions, client, settings, bytes, load } = plan
    const options: SubscribeOptions = { ...subscribeOptions, onEvicted: 'end-at-gap' }
    const onReady = listener.onFrame.bind(listener)
    // A format may redact events, and knows nothing of these.
    if (client.wantsEphemeral && !settings.format && settings.data === 'envelope') {
      this.#ephemeral = new EphemeralBuffer()
      options.onEphemeral = (event) => {
        this.#ephemeral?.add(this.#encoder.ephemeral(event))
        listener.onEphemeral()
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
        (error) => listener.onFailure(error),
      )
    }
    this.reader = this.#snapshotReader ?? new SubscriptionReader(bus.subscribe(options), onReady)
    this.#bus = bus
    this.load = load
    this.#isResumeUnconfirmed = plan.confirmsResume === true
    this.#hasFormat = settings.format !== undefined
    this.#bytes = bytes
    this.#listener = listener
    this.#encoder = new FrameEncoder(hubOf(bus, this.subscription), settings, bytes)
    this.#encoder.open(this.subscription.epoch)
    this.#startId = this.subscription.lastDeliveredId
    if (options.lastEventId !== undefined || options.from !== undefined) this.#replay = new ReplayTally()
  }

  /** The client needs no snapshot, and has the end of its replay. */
  get isUpToDate(): boolean {
    return this.#replay === undefined && !this.needsSnapshot && !this.#upcoming?.completesReplay
  }

  get needsSnapshot(): boolean {
    return this.#snapshotReader?.needsSnapshot === true
  }

  get subscription(): Subscription {
    return this.reader.subscription
  }

  /** See `Source.next`. */
  next(): Chunk | EndReason | undefined {
    return this.nextBefore(Infinity) ?? this.#takeEphemeral() ?? this.#endReason()
  }

  /** The next chunk of the frames that precede the event with this ID. */
  nextBefore(id: number): Chunk | undefined {
    const first = this.#peekBefore(id)
    if (!first) return undefined
    this.#take(first)
    if (first.idLine)
      return { parts: [first.idLine, first.bytes], length: first.idLine.length + first.bytes.length }
    const start =
      (first.isShared && this.subscription.queued > 0 && this.#takeBurst(first, id)) || first.bytes
    // Most often nothing follows, and no list is made.
    let next = this.#peekBefore(id)
    let size = start.length
    if (!next || first.bytes.length > MAX_JOINED_BYTES || !joins(size, next)) return start
    const chunks = [start]
    for (; next && joins(size, next); next = this.#peekBefore(id)) {
      this.#take(next)
      chunks.push(next.bytes)
      size += next.bytes.length
    }
    return joined(this.#bytes, chunks, size)
  }

  /** Drops what was not taken. */
  close(): void {
    this.reader.close()
    this.#encoder.close()
    this.#upcoming = null
  }

  /** For a client without a valid cursor: with this, its next request resumes, even if no event comes until then. */
  firstCursor({ invalid }: StreamClient): string {
    const { earliestAvailableId, epoch } = this.#bus
    const resync = controlFrame('state_resync_required', {
      reason: 'invalid_cursor',
      earliestAvailableId,
      epoch,
      ...(this.#snapshotReader && { snapshot: true }),
    })
    const text = invalid === undefined ? '' : this.countedText(resync)
    if (this.#snapshotReader) return text
    return text + this.#cursorBlock(this.#startId, this.subscription.epoch)
  }

  /** Moves the cursor past filtered events. Otherwise the client's would leave the ring at some time. */
  cursorUpdate(): string {
    const { position, epoch } = this.subscription
    const mayMove = !this.needsSnapshot && !this.load?.isQueued
    const block =
      mayMove && position > (this.lastId ?? this.#startId) ? this.#cursorBlock(position, epoch) : ''
    if (!block || !this.#isResumeUnconfirmed) return block
    this.#isResumeUnconfirmed = false
    return RESUME_NOTICE + block
  }

  countedText(frame: Frame): string {
    const text = this.#encoder.control(frame)
    if (text) this.frameCount++
    return text
  }

  /** The next frame that has something to write, if it is there. */
  peek(): EncodedFrame | null {
    while (!this.#upcoming) {
      const frame = this.load ? this.#readWithin(this.load) : this.#read()
      if (!frame) break
      this.hasNews ||= frame.type !== 'replay_complete'
      const encoded = frame.id === undefined ? this.#encodeControl(frame) : this.#encodeEvent(frame)
      this.#upcoming = encoded && this.#isResumeUnconfirmed ? this.#confirmResume(encoded) : encoded
    }
    return this.#upcoming
  }

  /** Takes the events after `first` all at once, if they are those of the first stream that had it. That halves the work of a burst. */
  #takeBurst(first: EncodedFrame, id: number): Uint8Array | undefined {
    // A replay counts its events one by one.
    if (this.#replay || first.bytes.length > MAX_JOINED_BYTES) return undefined
    const burst = first.burst ?? this.#encodeBurst(first, id)
    const last = burst?.events.at(-1)
    if (!burst || !last || last.id >= id || !skipEvents(this.subscription, burst.events)) return
    this.frameCount += burst.events.length
    if (first.lastId !== undefined) this.lastId = last.id
    return burst.bytes
  }

  /** Leaves the events in the queue. */
  #encodeBurst(first: EncodedFrame, id: number): Burst | undefined {
    const events: BusEvent[] = []
    const chunks = [first.bytes]
    let size = first.bytes.length
    for (;;) {
      const event = peekEvent(this.subscription, events.length)
      if (!event || event.id >= id) break
      const next = this.#encoder.event(event, this.subscription)
      if (!next?.isShared || !joins(size, next)) break
      events.push(event)
      chunks.push(next.bytes)
      size += next.bytes.length
    }
    if (events.length === 0) return undefined
    runSoon(() => (first.burst = undefined)) // so that no event is kept
    first.burst = { events, bytes: joined(this.#bytes, chunks, size) }
    return first.burst
  }

  #peekBefore(id: number): EncodedFrame | null {
    const upcoming = this.peek()
    return id === Infinity || this.subscription.lastDeliveredId < id ? upcoming : null
  }

  /** The built-in formats put a control frame before a frame's cursor block. A `format` may omit or disguise it, or write such blocks itself. */
  #confirmResume(frame: EncodedFrame): EncodedFrame {
    const needsNotice = this.#hasFormat && hasCursorBlock(new TextDecoder().decode(frame.bytes))
    this.#isResumeUnconfirmed = !needsNotice && frame.lastId === undefined
    if (!needsNotice) return frame
    const notice = this.#bytes.encode(RESUME_NOTICE)
    return { ...frame, bytes: this.#bytes.join([notice, frame.bytes], notice.length + frame.bytes.length) }
  }

  /** A cursor block, if the stream has such blocks. */
  #cursorBlock(id: number, epoch: string): string {
    const block = this.#encoder.cursor(id, epoch)
    if (block) this.lastId = id
    return block
  }

  #read(): Frame | undefined {
    return this.reader.next() ?? this.#closingFrame()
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
    const { subscription } = this.reader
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
    this.frameCount++
    this.lastId = lastId ?? this.lastId
  }

  #encodeEvent(event: BusEvent): EncodedFrame | null {
    const encoded = this.#encoder.event(event, this.subscription)
    if (encoded?.isLost && this.#snapshotReader)
      return this.#encodeControl(this.#snapshotReader.replace(event))
    if (encoded) this.#replay?.add(event.id, encoded.lastId !== undefined)
    return encoded
  }

  #encodeControl(frame: Frame): EncodedFrame | null {
    const { position, epoch, isBehind } = this.subscription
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
    this.#listener.onReplay()
    try {
      const snapshot = snapshots.handOut()
      this.load?.onSnapshot(snapshot.length)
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
    const hasEnded = reason === 'ended' ? this.#bus.ended : reason === 'closed' && this.endedBeforeClose
    if (!hasEnded || this.#hasSaidEnded) return undefined
    this.#hasSaidEnded = true
    return controlFrame('stream_ended', {})
  }

  /** The reason why nothing more will come, if that is so. */
  #endReason(): EndReason | undefined {
    const { hasEnded, error, subscription } = this.reader
    if (!hasEnded) return undefined
    if (error) return 'error'
    if (subscription.evicted) return 'evicted'
    return this.#bus.closed ? 'closed' : 'ended'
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
