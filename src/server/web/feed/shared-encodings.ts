/*
 * Lets streams that write the same bytes for an event encode it once. The bytes are short-lived, since those of a small event take
 * several times the memory of the event. A stream that comes later encodes the retained JSON again.
 *
 * Entries are keyed weakly, so they keep no trimmed or expired event alive. All of them are dropped at once, which costs only the
 * events in flight a second encoding.
 */

import type { BusEvent } from '../../../core/api/event.ts'
import type { EncodingCache } from '../../../core/payload/encoding-cache.ts'
import { SharedTimer } from '../../../util/shared-timer.ts'
import { now } from '../../../util/timer.ts'
import { CHUNK_BYTES, SLICE_BYTES } from '../../stream/chunk.ts'

/** For all buses of the process. */
const MAX_BYTES = 32 * 2 ** 20
const MAX_AGE_MS = 500
/** An entry and its buffer objects, in V8. */
const OVERHEAD_BYTES = 400

export interface Encoding {
  readonly bytes: Uint8Array
  /** The ID that a client has once it has read this; undefined if that does not change. */
  readonly lastId: number | undefined
  /** What a `format` returned. Another stream may use the bytes only if its own call returns the same. */
  readonly text?: string | undefined
  /** Every stream of its group writes these bytes for the event. Never so with a `format`. */
  readonly isShared?: boolean | undefined
  /** What followed the event in the first stream that has written it in this microtask. */
  burst?: Burst | undefined
}

/** Live events, and one chunk with the encoding before them and theirs. */
export interface Burst {
  readonly events: readonly BusEvent[]
  readonly bytes: Uint8Array
}

const groups = /* @__PURE__ */ new Map<string, SharedEncodings>()
const filled = /* @__PURE__ */ new Set<SharedEncodings>()
const timer = /* @__PURE__ */ new SharedTimer(now, clearAll)
/** Keeps a large encoding alive while a response holds any slice of its bytes. */
const encodingsByBuffer = /* @__PURE__ */ new WeakMap<ArrayBufferLike, Encoding>()
let totalBytes = 0

function clearAll(): void {
  for (const group of filled) group.clear()
}

/** The encodings of one group of streams. */
export class SharedEncodings {
  readonly #key: string
  #streams = 0
  #small: WeakMap<EncodingCache, Encoding> | undefined
  #bytes = 0
  /** The first stream that has encoded a replayed event since the last `clear`. */
  #firstToReplay: object | undefined
  /** Shared while any response holds them. Within the limit, a few would displace each other, and every client would get a copy. */
  #large: WeakMap<EncodingCache, WeakRef<Encoding>> | undefined

  /** `key` has everything that the bytes depend on, apart from the event. To be followed by `leave`. */
  static join(key: string): SharedEncodings {
    const group = groups.get(key) ?? new SharedEncodings(key)
    groups.set(key, group)
    group.#streams++
    return group
  }

  private constructor(key: string) {
    this.#key = key
  }

  leave(stream: object): void {
    if (stream === this.#firstToReplay) this.#firstToReplay = undefined
    if (--this.#streams > 0) return
    groups.delete(this.#key)
    this.clear()
  }

  /**
   * Whether another stream is likely to want what this one encodes. A lone replay would fill the cache with bytes that only a full
   * garbage collection frees, which pauses the live streams. A very long text is worth that: its download may last until others join.
   */
  isUsefulToOthers(stream: object, isReplaying: boolean, text: string): boolean {
    if (text.length > SLICE_BYTES) return true
    if (this.#streams === 1 || !isReplaying) return this.#streams > 1
    if (!this.#firstToReplay) {
      this.#firstToReplay = stream
      this.#clearSoon()
    }
    return stream !== this.#firstToReplay
  }

  get(event: EncodingCache): Encoding | undefined {
    return this.#small?.get(event) ?? this.#large?.get(event)?.deref()
  }

  set(event: EncodingCache, encoding: Encoding): void {
    const { bytes, text = '' } = encoding
    if (bytes.length > CHUNK_BYTES && typeof WeakRef === 'function') {
      this.#large ??= new WeakMap()
      this.#large.set(event, new WeakRef(encoding))
      encodingsByBuffer.set(bytes.buffer, encoding)
      return
    }
    const size = OVERHEAD_BYTES + bytes.length + 2 * text.length
    if (size > MAX_BYTES) return
    if (totalBytes + size > MAX_BYTES) clearAll()
    if (!this.#small) {
      this.#small = new WeakMap()
      this.#clearSoon()
    }
    this.#small.set(event, encoding)
    this.#bytes += size
    totalBytes += size
  }

  #clearSoon(): void {
    filled.add(this)
    timer.fireWithin(MAX_AGE_MS)
  }

  clear(): void {
    totalBytes -= this.#bytes
    this.#bytes = 0
    this.#small = this.#firstToReplay = undefined
    if (filled.delete(this) && filled.size === 0) timer.stop()
  }
}
