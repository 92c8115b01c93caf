/*
 * Frames as bytes of an event stream. The bytes of an event are kept with it: it is encoded once for each built-in format and
 * epoch, however many streams carry it.
 */

import type { BusHooks } from '../../core/bus-hooks.ts'
import { type EncodingCache, envelopeJson } from '../../core/encoding-cache.ts'
import {
  type BusEvent,
  controlFrame,
  type EphemeralEvent,
  type Frame,
  type StateResyncRequired,
  type StreamError,
} from '../../core/event.ts'
import { cursorText } from '../../protocol/cursor.ts'
import { EPHEMERAL_EVENT } from '../../protocol/stream-params.ts'
import { cacheBlock, cursorBlock, frameBlock } from '../../wire/sse/block.ts'
import { checkFormattedId, hasIdLine, withIdOnLastBlock } from './format-ids.ts'
import type { StreamSettings } from './options.ts'
import type { SerialisedSnapshot } from './snapshot-source.ts'
import { viewEpoch } from './view.ts'

/** One frame, ready to be written. */
export interface EncodedFrame {
  readonly bytes: Uint8Array
  /** The id that a client has once it has read this; undefined if that does not change. */
  readonly lastId: number | undefined
  /** JSON cannot carry the event, or the format threw. The bytes say that it is missing. */
  readonly isLost?: boolean
  readonly completesReplay?: boolean
}

/** How a runtime makes bytes. */
export interface Bytes {
  encode(text: string): Uint8Array
  /** For bytes that are retained: a slice of a pool would keep the whole pool alive. */
  encodeUnpooled(text: string): Uint8Array
  join(chunks: readonly Uint8Array[], size: number): Uint8Array
}

/** The encodings of one event, as a linked list. Most events have one, and an object keyed by epoch has a shape per bus. */
interface Encoding {
  /** See `formOf`. */
  readonly form: number
  readonly epoch: string
  readonly encoded: EncodedFrame | null
  readonly next: Encoding | undefined
}

export class FrameEncoder {
  /** For reports: what `format` throws, and which events JSON cannot carry. */
  readonly #hooks: BusHooks
  readonly #settings: StreamSettings
  readonly #bytes: Bytes
  readonly #form: number
  /**
   * Whether other streams may use the same bytes. The result of a `format` may depend on the user of its async context. There may
   * be a `view` per user, and the ring would retain a copy of each event for each one.
   */
  readonly #isShared: boolean
  /** The last result of `viewEpoch`. */
  #hashed: { readonly epoch: string; readonly hash: string } | undefined

  constructor(hooks: BusHooks, settings: StreamSettings, bytes: Bytes) {
    this.#hooks = hooks
    this.#settings = settings
    this.#bytes = bytes
    this.#form = formOf(settings)
    this.#isShared = settings.format === undefined && settings.view === undefined
  }

  /** An event, or null if the format leaves it out. */
  event(frame: BusEvent, epoch: string): EncodedFrame | null {
    const cache = this.#hooks.cacheOf(frame)
    const known = this.#find(cache, epoch)
    return known ? known.encoded : this.#store(cache, epoch, this.#encodeEvent(frame, cache, epoch))
  }

  /** Has one form only: a stream with a `format` or without envelopes carries no ephemeral events. */
  ephemeral(event: EphemeralEvent): Uint8Array {
    const cache = this.#hooks.cacheOf(event as never)
    cache.encodings ??= this.#bytes.encode(
      `event: ${EPHEMERAL_EVENT}\ndata: ${envelopeJson(event, cache)}\n\n`,
    )
    return cache.encodings as Uint8Array
  }

  /** A snapshot with the id of its last event, or null if the format leaves it out. Throws what the format throws. */
  snapshot({ frame, cache, lastEventId, epoch }: SerialisedSnapshot): EncodedFrame | null {
    const known = this.#find(cache, epoch)
    if (known) return known.encoded
    const text = this.#textOf(frame, cache)
    const id = this.#settings.cursor ? `id: ${cursorText(lastEventId, this.#epochInId(epoch))}\n` : ''
    if (!text) return this.#store(cache, epoch, null)
    const bytes = this.#encode(this.#settings.format ? withIdOnLastBlock(`${text}`, id) : id + text, cache)
    return this.#store(cache, epoch, { bytes, lastId: id ? lastEventId : undefined })
  }

  /** A control frame; empty if the format leaves it out, or throws. */
  control(frame: Frame): string {
    try {
      return this.#textOf(frame, {}) ?? ''
    } catch (error) {
      this.#hooks.report({ type: 'callback_error', error })
      return ''
    }
  }

  /** Moves a client's cursor and shows it nothing; empty if the stream has no such blocks. */
  cursor(id: number, epoch: string): string {
    const { cursor, cursorBlocks } = this.#settings
    return cursor && cursorBlocks ? cursorBlock(id, this.#epochInId(epoch)) : ''
  }

  #encodeEvent(event: BusEvent, cache: EncodingCache, epoch: string): EncodedFrame | null {
    let text: string | undefined
    let isLost = false
    try {
      text = this.#textOf(event, cache, this.#epochInId(epoch))
    } catch (error) {
      isLost = true
      this.#reportFailure(event, cache, error)
      // The client is told that the event is lost, and its cursor moves past it.
      text = this.control(controlFrame('state_resync_required', lostEventData(event, epoch)))
      text += this.cursor(event.id, epoch)
    }
    if (!text) return null
    const { format, cursor } = this.#settings
    if (format && cursor && !isLost) checkFormattedId(this.#hooks, text, cursor)
    const bytes = this.#encode(text, isLost ? undefined : cache)
    return { bytes, lastId: hasIdLine(text) ? event.id : undefined, isLost }
  }

  #reportFailure({ id, type }: BusEvent, cache: EncodingCache, error: unknown): void {
    if (this.#settings.format) this.#hooks.report({ type: 'callback_error', error })
    else if (!cache.failed) {
      cache.failed = true
      this.#hooks.report({ type: 'event_not_serialisable', id, eventType: type })
    }
  }

  #textOf(frame: Frame, cache: EncodingCache, epoch?: string): string | undefined {
    const { format, context, data, event, cursor } = this.#settings
    return format
      ? context(format, frame)
      : frameBlock(frame, cache, { epoch, data, event, omitsId: !cursor })
  }

  /** `cache` is that of the frame whose JSON is in the text, if there is one. */
  #encode(text: string, cache: EncodingCache | undefined): Uint8Array {
    if (!this.#isShared) return this.#bytes.encode(text)
    const bytes = this.#bytes.encodeUnpooled(text)
    if (cache && this.#settings.data !== 'text') cacheBlock(cache, text, bytes, this.#settings.data)
    return bytes
  }

  #find(cache: EncodingCache, epoch: string): Encoding | undefined {
    if (!this.#isShared) return undefined
    let encoding = cache.encodings as Encoding | undefined
    while (encoding && (encoding.form !== this.#form || encoding.epoch !== epoch)) encoding = encoding.next
    return encoding
  }

  #store(cache: EncodingCache, epoch: string, encoded: EncodedFrame | null): EncodedFrame | null {
    if (this.#isShared) cache.encodings = { form: this.#form, epoch, encoded, next: cache.encodings }
    return encoded
  }

  #epochInId(epoch: string): string | undefined {
    const { cursor, view } = this.#settings
    if (view === undefined) return cursor === 'id' ? undefined : epoch
    if (this.#hashed?.epoch !== epoch) this.#hashed = { epoch, hash: viewEpoch(epoch, view) }
    return this.#hashed.hash
  }
}

/** The settings that the bytes of an event depend on, as bits. */
function formOf({ data, event, cursor, cursorBlocks }: StreamSettings): number {
  const flags = [data === 'envelope', data === 'text', event, cursor === false, cursor === 'id', cursorBlocks]
  return flags.reduce((bits, flag) => bits * 2 + Number(flag), 0)
}

/** The data of a `state_resync_required` in place of an event that JSON cannot carry. The client's cursor moves past the event. */
export function lostEventData({ id }: BusEvent, epoch: string): StateResyncRequired['data'] {
  return { reason: 'not_serialisable', lastDeliveredId: id - 1, earliestAvailableId: id + 1, epoch }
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
