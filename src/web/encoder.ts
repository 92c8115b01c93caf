/**
 * Frames as bytes of an event stream. The bytes of an event are kept with it: it is encoded once for each format and epoch,
 * however many streams carry it.
 */

import type { BusHooks } from '../core/bus-hooks.ts'
import type { EncodingCache } from '../core/encoding-cache.ts'
import {
  type BusEvent,
  controlFrame,
  type Frame,
  type StateResyncRequired,
  type StreamError,
} from '../core/event.ts'
import { cursorText } from '../protocol/cursor.ts'
import { cursorBlock, frameBlock } from '../sse/block.ts'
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
}

/** How a runtime makes bytes. */
export interface Bytes {
  encode(text: string): Uint8Array
  join(chunks: readonly Uint8Array[], size: number): Uint8Array
}

/** The encodings of one event by what they depend on; null if the format leaves the event out. */
type Encodings = Record<string, EncodedFrame | null>

/** Kept with each event. */
interface KeptEncodings {
  /** Encodings in the formats of this module, by settings and epoch. */
  readonly own: Encodings
  /** Encodings by the `format` functions of users. Held weakly: a handler may make a new `format` for each request. */
  custom?: WeakMap<object, Encodings>
}

export class FrameEncoder {
  /** For reports: what `format` throws, and which events JSON cannot carry. */
  readonly #hooks: BusHooks
  readonly #settings: StreamSettings
  readonly #encode: Bytes['encode']
  /** The key under which an event's encoding for this stream is kept, and the epoch that the key is for. */
  #key = ''
  #keyEpoch: string | undefined
  /** The last result of `viewEpoch`. */
  #hashed: { readonly epoch: string; readonly hash: string } | undefined

  constructor(hooks: BusHooks, settings: StreamSettings, encode: Bytes['encode']) {
    this.#hooks = hooks
    this.#settings = settings
    this.#encode = encode
  }

  /** An event, or null if the format leaves it out. */
  event(frame: BusEvent, epoch: string): EncodedFrame | null {
    const cache = this.#hooks.cacheOf(frame)
    const encodings = this.#encodingsOf(cache)
    const key = this.#keyFor(epoch)
    const known = encodings[key]
    if (known !== undefined) return known
    const encoded = this.#encodeEvent(frame, cache, epoch)
    encodings[key] = encoded
    return encoded
  }

  /** A snapshot with the id of its last event, or null if the format leaves it out. Throws what the format throws. */
  snapshot({ frame, cache, lastEventId, epoch }: SerialisedSnapshot): EncodedFrame | null {
    const encodings = this.#encodingsOf(cache)
    const key = this.#keyFor(epoch)
    const known = encodings[key]
    if (known !== undefined) return known
    const text = this.#textOf(frame, cache)
    const id = this.#settings.cursor ? `id: ${cursorText(lastEventId, this.#epochInId(epoch))}\n` : ''
    const encoded = text ? { bytes: this.#encode(id + text), lastId: id ? lastEventId : undefined } : null
    encodings[key] = encoded
    return encoded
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

  #keyFor(epoch: string): string {
    if (epoch !== this.#keyEpoch) {
      const { data, event, cursor, cursorBlocks } = this.#settings
      this.#keyEpoch = epoch
      this.#key = `${data} ${event} ${cursor} ${cursorBlocks} ${epoch}`
    }
    return this.#key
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
    return { bytes: this.#encode(text), lastId: /^id:/m.test(text) ? event.id : undefined, isLost }
  }

  #reportFailure({ id, type }: BusEvent, cache: EncodingCache, error: unknown): void {
    if (this.#settings.format) this.#hooks.report({ type: 'callback_error', error })
    else if (!cache.failed) {
      cache.failed = true
      this.#hooks.report({ type: 'event_not_serialisable', id, eventType: type })
    }
  }

  #textOf(frame: Frame, cache: EncodingCache, epoch?: string): string | undefined {
    const { format, data, event, cursor } = this.#settings
    return format ? format(frame) : frameBlock(frame, cache, { epoch, data, event, omitsId: !cursor })
  }

  #encodingsOf(cache: EncodingCache): Encodings {
    // There may be a view per user, and the ring would retain a copy of each event for each one. The JSON is still shared.
    if (this.#settings.view !== undefined) return {}
    cache.wire ??= { own: {} }
    const wire = cache.wire as KeptEncodings
    const { format } = this.#settings
    if (!format) return wire.own
    wire.custom ??= new WeakMap()
    const encodings = wire.custom.get(format) ?? {}
    wire.custom.set(format, encodings)
    return encodings
  }

  #epochInId(epoch: string): string | undefined {
    const { cursor, view } = this.#settings
    if (view === undefined) return cursor === 'id' ? undefined : epoch
    if (this.#hashed?.epoch !== epoch) this.#hashed = { epoch, hash: viewEpoch(epoch, view) }
    return this.#hashed.hash
  }
}

/** The data of a `state_resync_required` in place of an event that JSON cannot carry. The client's cursor moves past the event. */
export function lostEventData({ id }: BusEvent, epoch: string): StateResyncRequired['data'] {
  return { reason: 'not_serialisable', lastDeliveredId: id - 1, earliestAvailableId: id + 1, epoch }
}

/** A `stream_error` that says why a stream ends, if `why` is `{ code, error }`. The reason of an abort may be anything. */
export function errorFrame(why: unknown): StreamError | undefined {
  const { code, error } = (why ?? {}) as { code?: unknown; error?: unknown }
  if (typeof code !== 'string' || typeof error !== 'string') return undefined
  return controlFrame('stream_error', { error, code })
}
