/* Frames as bytes of an event stream. */

import type { BusHub } from '../../../bus-internals/hub-of.ts'
import type { Subscription } from '../../../core/api/bus-like.ts'
import {
  type BusEvent,
  controlFrame,
  type EphemeralEvent,
  type Frame,
  type StreamError,
} from '../../../core/api/event.ts'
import { lostEventData } from '../../../core/api/lost-event.ts'
import { compactJson, type EncodingCache, envelopeJson } from '../../../core/payload/encoding-cache.ts'
import { cursorText } from '../../../protocol/cursor.ts'
import { EPHEMERAL_EVENT } from '../../../protocol/stream-params.ts'
import { type BlockOptions, cursorBlock, frameBlock } from '../../../wire/sse/block.ts'
import { SLICE_BYTES } from '../../stream/chunk.ts'
import type { StreamSettings } from '../options.ts'
import type { SerialisedSnapshot } from '../snapshot-source.ts'
import { viewEpoch } from '../view.ts'
import { checkFormattedId, hasIdLine, withIdOnLastBlock } from './format-ids.ts'
import { type Encoding, SharedEncodings } from './shared-encodings.ts'

/** One frame, ready to be written. */
export interface EncodedFrame extends Encoding {
  /** JSON cannot carry the event, or the format threw. The bytes say that it is missing. */
  readonly isLost?: boolean
  readonly completesReplay?: boolean
  /** Precedes `bytes`. Only for a large event, whose other lines all views share. */
  readonly idLine?: Uint8Array
}

/** How a runtime makes bytes. */
export interface Bytes {
  encode(text: string): Uint8Array
  /** For bytes that may be held: a slice of a pool would keep the whole pool alive. */
  encodeUnpooled(text: string): Uint8Array
  join(chunks: readonly Uint8Array[], size: number): Uint8Array
}

export class FrameEncoder {
  /** For reports: what `format` throws, and which events JSON cannot carry. */
  readonly #hub: BusHub
  readonly #settings: StreamSettings
  readonly #bytes: Bytes
  /** Only between `open` and `close`. */
  #shared: SharedEncodings | undefined
  /** Large events without their ID lines. Only for a stream whose IDs depend on its view. */
  #sharedByViews: SharedEncodings | undefined
  #epoch: string | undefined
  /** What stands for that epoch in IDs. */
  #epochInId: string | undefined

  constructor(hub: BusHub, settings: StreamSettings, bytes: Bytes) {
    this.#hub = hub
    this.#settings = settings
    this.#bytes = bytes
  }

  /** Shares encodings with the streams that write the same bytes, until `close`. */
  open(epoch: string): void {
    const { cursor, view, format } = this.#settings
    this.close()
    this.#setEpoch(epoch)
    const join = (kind: string, options: BlockOptions) =>
      SharedEncodings.join(JSON.stringify([epoch, kind, options]))
    this.#shared = join(format ? 'format' : 'blocks', this.#blockOptions)
    if (view !== undefined && cursor && !format)
      this.#sharedByViews = join('views', { ...this.#blockOptions, epoch })
  }

  close(): void {
    this.#shared?.leave(this)
    this.#sharedByViews?.leave(this)
    this.#shared = this.#sharedByViews = undefined
  }

  /** An event, or null if the format leaves it out. */
  event(event: BusEvent, subscription: Subscription): EncodedFrame | null {
    const { epoch } = subscription
    this.#setEpoch(epoch)
    const cache = this.#hub.cacheOf(event)
    const { format, data } = this.#settings
    if (!format) {
      const known = this.#shared?.get(cache)
      if (known) return known
      const lines = this.#sharedByViews?.get(cache)
      if (lines) return this.#withIdLine(lines, event.id)
      // An event that was lost stays lost, even if its publisher has changed it since.
      if (data === 'envelope' ? cache.failed : cache.dataFailed) return this.#lost(event, epoch)
    }
    let text: string | undefined
    try {
      text = this.#textOf(event, cache)
    } catch (error) {
      this.#reportFailure(event, cache, error)
      return this.#lost(event, epoch)
    }
    if (!text) return null
    if (this.#sharedByViews && text.length > SLICE_BYTES) return this.#shareWithViews(cache, text, event.id)
    const { isReplaying } = subscription
    return format
      ? this.#shareFormatted(cache, text, event.id, isReplaying)
      : this.#share(cache, text, event.id, isReplaying)
  }

  /** Has one form only: a stream with a `format` or without envelopes carries no ephemeral events. */
  ephemeral(event: EphemeralEvent): Uint8Array {
    const cache = this.#hub.cacheOf(event as never)
    cache.encodings ??= this.#bytes.encode(
      `event: ${EPHEMERAL_EVENT}\ndata: ${envelopeJson(event, cache)}\n\n`,
    )
    return cache.encodings
  }

  /** A snapshot with the id of its last event, or null if the format leaves it out. Throws what the format throws. */
  snapshot({ frame, cache, lastEventId, epoch }: SerialisedSnapshot): EncodedFrame | null {
    this.#setEpoch(epoch)
    const known = this.#shared?.get(cache)
    if (known) return known
    const text = this.#textOf(frame, cache)
    if (!text) return null
    const id = this.#settings.cursor ? this.#idLine(lastEventId) : ''
    const { format, snapshot } = this.#settings
    // The snapshot of a function is for one stream, and is not kept.
    if (!format && typeof snapshot !== 'function') return this.#share(cache, id + text, lastEventId, false)
    return {
      bytes: this.#bytes.encodeUnpooled(format ? withIdOnLastBlock(`${text}`, id) : id + text),
      lastId: id ? lastEventId : undefined,
    }
  }

  /** A control frame; empty if the format leaves it out, or throws. */
  control(frame: Frame): string {
    try {
      return this.#textOf(frame, {}) ?? ''
    } catch (error) {
      this.#hub.report({ type: 'callback_error', error })
      return ''
    }
  }

  /** Moves a client's cursor and shows it nothing; empty if the stream has no such blocks. */
  cursor(id: number, epoch: string): string {
    const { cursor, cursorBlocks } = this.#settings
    this.#setEpoch(epoch)
    return cursor && cursorBlocks ? cursorBlock(id, this.#epochInId) : ''
  }

  /** Encodes a block of a built-in format. */
  #share(cache: EncodingCache, text: string, id: number, isReplaying: boolean): Encoding {
    compactJson(cache)
    const isShared = this.#shared?.isUsefulToOthers(this, isReplaying, text)
    // The frames of a replay are copied into chunks at once, while a live one may wait for a slow client.
    const bytes = isReplaying && !isShared ? this.#bytes.encode(text) : this.#bytes.encodeUnpooled(text)
    const encoding = { bytes, lastId: this.#settings.cursor ? id : undefined, isShared, burst: undefined }
    if (isShared) this.#shared?.set(cache, encoding)
    return encoding
  }

  #shareWithViews(cache: EncodingCache, text: string, id: number): EncodedFrame {
    compactJson(cache)
    const lines = { bytes: this.#bytes.encodeUnpooled(text.replace(/^id: .*\n/, '')), lastId: undefined }
    this.#sharedByViews?.set(cache, lines)
    return this.#withIdLine(lines, id)
  }

  #withIdLine({ bytes }: Encoding, id: number): EncodedFrame {
    return { bytes, lastId: id, idLine: this.#bytes.encode(this.#idLine(id)) }
  }

  #idLine(id: number): string {
    return `id: ${cursorText(id, this.#epochInId)}\n`
  }

  #shareFormatted(cache: EncodingCache, text: string, id: number, isReplaying: boolean): Encoding {
    const known = this.#shared?.get(cache)
    if (known?.text === text) return known
    const { cursor } = this.#settings
    if (cursor) checkFormattedId(this.#hub, text, cursor)
    const lastId = hasIdLine(text) ? id : undefined
    if (known || !this.#shared?.isUsefulToOthers(this, isReplaying, text) || typeof text !== 'string')
      return { bytes: this.#bytes.encode(text), lastId }
    const encoding = { bytes: this.#bytes.encodeUnpooled(text), lastId, text }
    this.#shared.set(cache, encoding)
    return encoding
  }

  /** The client is told that the event is lost, and its cursor moves past it. */
  #lost(event: BusEvent, epoch: string): EncodedFrame | null {
    const text =
      this.control(controlFrame('state_resync_required', lostEventData(event.id, epoch))) +
      this.cursor(event.id, epoch)
    return text
      ? { bytes: this.#bytes.encode(text), lastId: hasIdLine(text) ? event.id : undefined, isLost: true }
      : null
  }

  #reportFailure({ id, type }: BusEvent, cache: EncodingCache, error: unknown): void {
    if (this.#settings.format) return void this.#hub.report({ type: 'callback_error', error })
    // The rest of an envelope is serialized first.
    cache.dataFailed ||= this.#settings.data !== 'envelope' || cache.tail !== undefined
    if (cache.failed) return
    cache.failed = true
    this.#hub.report({ type: 'event_not_serialisable', id, eventType: type })
  }

  #textOf(frame: Frame, cache: EncodingCache): string | undefined {
    const { format, context } = this.#settings
    return format ? context(format, frame) : frameBlock(frame, cache, this.#blockOptions)
  }

  /** Everything that decides the text of a block, and so also which streams may share it. */
  get #blockOptions(): BlockOptions {
    const { data, event, cursor } = this.#settings
    return { epoch: this.#epochInId, data, event, omitsId: !cursor }
  }

  #setEpoch(epoch: string): void {
    const isSame = epoch === this.#epoch
    // Even then: a snapshot brings a copy of the string, which would be compared character by character for every event.
    this.#epoch = epoch
    if (isSame) return
    const { cursor, view } = this.#settings
    if (view !== undefined) this.#epochInId = viewEpoch(epoch, view)
    else if (cursor !== 'id') this.#epochInId = epoch
    if (this.#shared) this.open(epoch)
  }
}

/** A control frame in the default format. */
export function controlBlock(frame: Frame): string {
  return frameBlock(frame, {}, { data: 'envelope', event: true })
}

/** A `stream_error` that says why a stream ends, if `why` is `{ code, error }`. The reason of an abort may be anything. */
export function errorFrame(why: unknown): StreamError | undefined {
  const { code, error } = (why ?? {}) as { code?: unknown; error?: unknown }
  if (typeof code !== 'string' || typeof error !== 'string') return undefined
  return controlFrame('stream_error', { error, code })
}
