/*
 * One channel of a response. It stands in for the pump of an `EventStream`, so the stream behaves as if it had the response to
 * itself: what the multiplexer does not take stays in its subscription.
 */

import { isDurable } from '../../../bus-internals/hub-of.ts'
import type { BusLike } from '../../../core/api/bus-like.ts'
import { type ChannelEntry, type ChannelMarker, markerBlock } from '../../../protocol/channels.ts'
import { MAX_PATIENCE_MS, MIN_PATIENCE_MS } from '../../../protocol/stream-params.ts'
import { callSafely } from '../../../util/call-safely.ts'
import { hasCode } from '../../../util/errors.ts'
import { printUnhandled, quoted } from '../../../util/print-unhandled.ts'
import { type BytePump, type EndReason, isFailure } from '../../stream/byte-pump.ts'
import type { Chunk } from '../../stream/chunk.ts'
import type { Setback } from '../../stream/setback.ts'
import { type Bytes, controlBlock, errorFrame } from '../feed/encoder.ts'
import { Load, type LoadBudget } from '../feed/load-budget.ts'
import { readClientCursor } from '../request.ts'
import { hasNothingFor, LIMIT, subscribeOptionsOf } from '../responses/answer.ts'
import { callUser } from '../responses/call-user.ts'
import { EventStream, type Outlet } from '../responses/event-stream.ts'
import { type ChannelEndpoint, type ChannelSource, checkSource } from './channel-options.ts'
import { Resolution, type ResolutionHandler } from './resolution.ts'

/** The multiplexer, as its channels see it. */
export interface ChannelHost {
  readonly pump: BytePump
  readonly endpoint: ChannelEndpoint
  readonly bytes: Bytes
  readonly isPoll: boolean
  readonly budget: LoadBudget
  readonly startedAt: number
  /** The channel has something to write. */
  schedule(channel: Channel): void
  /** Writes a chunk out of turn. */
  send(channel: Channel, chunk: Chunk): void
  /** `isOverdue`: the client has had its time to read the rest. */
  onChannelEnded(reason: EndReason, isOverdue: boolean): void
}

export class Channel implements Outlet, ResolutionHandler {
  readonly position: number
  bytes = 0
  isFinishing = false
  /** It waits for its turn in the multiplexer. */
  isScheduled = false
  /** The channel whose turn follows, while this one is scheduled. */
  nextInTurn: Channel | undefined
  /** Undefined before the channel is resolved, and after it has ended. */
  stream: EventStream<Channel> | undefined
  readonly #host: ChannelHost
  readonly #entry: ChannelEntry
  /** Markers and frames that precede whatever the stream has. */
  #prelude: Uint8Array[] | undefined
  #isFiltered = false
  #isCursorDue = false
  /** Until the channel is opened. */
  #resolution: Resolution | undefined

  constructor(host: ChannelHost, position: number, entry: ChannelEntry) {
    this.#host = host
    this.#entry = entry
    this.position = position
  }

  /** See `PollProgress`. */
  get isPending(): boolean {
    return this.stream?.isPending ?? !this.isFinishing
  }

  /** Whether the client has all that it asked for, apart from live events. */
  get isUpToDate(): boolean {
    return !this.#prelude && (this.stream?.feed.isUpToDate ?? this.isFinishing)
  }

  /** When a poll stops waiting for this channel. Only resolvers and snapshots get more time: a replay may wait forever. */
  get overdueAt(): number {
    const [, , , patienceMs = 0] = this.#entry
    const askedMs = (this.stream?.feed.needsSnapshot ?? true) ? Math.min(patienceMs, MAX_PATIENCE_MS) : 0
    return (this.stream?.feed.load?.waitingSince ?? this.#host.startedAt) + Math.max(MIN_PATIENCE_MS, askedMs)
  }

  /** Asks the resolver. Subscribes synchronously if nothing is a promise. */
  resolve(): void {
    const { resolve, context } = this.#host.endpoint
    this.#resolution = new Resolution(context, this)
    this.#resolution.start(resolve, this.#entry[0])
  }

  /** See `EventStream`. */
  lastCursorUpdate(): string {
    return (this.#prelude ? undefined : this.stream?.lastCursorUpdate()) ?? ''
  }

  /** The next chunk, or undefined until the channel schedules itself again. */
  next(): Chunk | undefined {
    const chunk = this.#takePrelude() ?? this.#readStream() ?? this.#takePrelude()
    this.bytes += chunk?.length ?? 0
    return chunk
  }

  /** Moves the client's cursor past filtered events, as the heartbeat of a stream does. */
  refreshCursor(): void {
    if (!this.#isFiltered) return
    this.#isCursorDue = true
    this.wakeSoon()
  }

  get isInLine(): boolean {
    return this.#host.pump.isInLine
  }

  get canSend(): boolean {
    return this.#host.pump.canSend && !this.isFinishing
  }

  send(chunk: Chunk): void {
    this.bytes += chunk.length
    this.#host.send(this, chunk)
  }

  wakeSoon(room?: object): void {
    this.#host.schedule(this)
    this.#host.pump.wakeSoon(room)
  }

  wakeAtTurn(): void {
    this.#host.schedule(this)
    this.#host.pump.wakeAtTurn()
  }

  finish(reason: EndReason, last?: Uint8Array): void {
    if (last && !this.isFinishing) this.#write(last)
    this.#end(reason, 'end')
  }

  abort(reason: EndReason): void {
    this.#end(reason, 'end', true)
  }

  sendAway(setback: Setback): void {
    this.#host.pump.sendAway(setback)
  }

  refuse(): void {
    this.#end('error', 'refused')
  }

  fail(error: unknown): void {
    if (hasCode(error, 'backend_unavailable')) this.sendAway('unavailable')
    this.#end('error', 'failed')
    this.#report(error)
  }

  /** Releases everything, and writes nothing more. */
  close(reason: EndReason): void {
    const { stream } = this
    this.isFinishing = true
    this.stream = undefined
    this.#resolution?.cancel(reason)
    this.#resolution = undefined
    stream?.onClosed(reason)
  }

  open(bus: BusLike, source: ChannelSource): void {
    this.#resolution = undefined
    const [, lastEventId, wantsEphemeral = false] = this.#entry
    const { endpoint, bytes, isPoll, budget } = this.#host
    const settings = checkSource(source, endpoint.settings)
    // A spread would make `client` larger, and it lives as long as the channel.
    const { cursor, invalid } = readClientCursor(lastEventId, bus.epoch, source.view)
    const client = { isPoll, wantsEphemeral, cursor, invalid }
    this.#isFiltered = source.filter !== undefined
    if (source.signal?.aborted) this.sendAway('unavailable')
    else if (bus.closed) this.sendAway('failed')
    const endAtOnce = (reason: EndReason, why?: unknown) => {
      const frame = errorFrame(why)
      if (frame) this.#write(bytes.encode(markerBlock('open') + controlBlock(frame)))
      this.#end(reason, reason === 'ended' ? 'complete' : 'end')
      callUser(bus, settings.onClose, { reason, frames: frame ? 1 : 0, bytes: 0, lastId: undefined })
    }
    try {
      if (hasNothingFor(bus, client, settings)) endAtOnce('ended')
      else if (source.signal?.aborted) endAtOnce('aborted', source.signal.reason)
      else {
        const subscribeOptions = subscribeOptionsOf(client, source)
        const mayLoad = settings.snapshot || isDurable(bus)
        // Bound, since a closure would keep this scope alive as long as the channel.
        const load = mayLoad ? new Load(budget, this.wakeSoon.bind(this, undefined)) : undefined
        const onError = endpoint.onError && this.#report.bind(this)
        const plan = { bus, subscribeOptions, client, settings, bytes, load, onError }
        this.#start(new EventStream(plan, () => this))
      }
    } catch (error) {
      if (!hasCode(error, LIMIT.code)) throw error
      endAtOnce('limit', LIMIT)
    }
  }

  #report(error: unknown): void {
    const { onError, context } = this.#host.endpoint
    const [name] = this.#entry
    if (onError) callSafely(() => context(onError, error, name), 'onError')
    else printUnhandled('a channel failed, and its route has no onError', error, `channel ${quoted(name)}`)
  }

  #start(stream: EventStream<Channel>): void {
    this.stream = stream
    const { bytes } = this.#host
    const marker = bytes.encode(markerBlock('open'))
    const opening = stream.opening()
    // One chunk: a handover between the two would leave the channel open without a cursor.
    this.#write(bytes.join([marker, opening], marker.length + opening.length))
    stream.onOpened()
  }

  #readStream(): Chunk | undefined {
    let chunk: ReturnType<EventStream<Channel>['next']>
    try {
      chunk = this.stream?.next()
    } catch (error) {
      // The client comes back with the cursor of what was written.
      this.#report(error)
      chunk = 'error'
    }
    if (typeof chunk === 'string') return void this.#end(chunk, 'end')
    // Filters are user code, and may have ended the channel. Nothing may follow its last frame.
    if (!this.stream) return undefined
    if (chunk || !this.#isCursorDue) return chunk
    this.#isCursorDue = false
    const cursor = this.stream.heartbeat()
    return cursor.length > 0 ? cursor : undefined
  }

  #takePrelude(): Uint8Array | undefined {
    const chunk = this.#prelude?.shift()
    if (this.#prelude?.length === 0) this.#prelude = undefined
    return chunk
  }

  #write(chunk: Uint8Array): void {
    this.#prelude ??= []
    this.#prelude.push(chunk)
    this.wakeSoon()
  }

  #end(reason: EndReason, marker: ChannelMarker, isOverdue = false): void {
    if (this.isFinishing) return
    this.#write(this.#host.bytes.encode(markerBlock(marker)))
    // Other channels may keep the response open, or let a poll end normally.
    if (marker !== 'refused' && isFailure(reason)) this.sendAway('failed')
    this.close(reason)
    this.#host.onChannelEnded(reason, isOverdue)
  }
}
