/* Reads one SSE response block by block. Unlike `connectBus`, it hides nothing: no deduplication, and no resync of its own. */

import { BlockParser } from '../client/frames/block-parser.ts'
import { whyNoEventStream } from '../client/http/refusal.ts'
import { Violation } from './violation.ts'

export interface WireBlock {
  readonly id: string | undefined
  readonly event: string | undefined
  readonly data: string
}

/** A source that is always ready would keep timers, and so the timeout, from ever firing. */
const MAX_CHUNKS = 100_000

const HINTS: Readonly<Record<number, string>> = {
  400: 'If the route serves channels, name one in the URL before you pass the request on: ?channels=[["<name>","<Last-Event-ID>"]]',
  404: 'The check requests GET /events. If your route has another path, change the URL before you pass the request on',
}

export class EndpointConnection {
  /** Blocks that have arrived and were not taken yet. A disconnect loses them. */
  readonly blocks: WireBlock[] = []
  hasEnded = false
  /** Set if the body ended with an error. */
  failure: { readonly cause: unknown } | undefined
  /** The status is 204, which tells `EventSource` to stop. */
  hasNoContent = false
  isCompressed = false
  #reader: ReadableStreamDefaultReader<Uint8Array> | undefined
  #pending: Promise<Response> | undefined
  readonly #parser: BlockParser
  #receiving: Promise<void> | undefined
  #chunksLeft: number

  /** Takes a promise if the headers have not arrived yet. */
  constructor(response: Response | Promise<Response>, maxChunks = MAX_CHUNKS) {
    this.#chunksLeft = maxChunks
    if ('then' in response) this.#pending = response
    else this.#open(response)
    const onBlock = (id: string | undefined, event: string | undefined, data: string) =>
      void this.blocks.push({ id, event, data })
    this.#parser = new BlockParser({ onBlock, onTooLarge: onBlock, onComment() {}, onRetry() {} }, Infinity)
  }

  /** Resolves when there is a block, or the response has ended. */
  receive(): Promise<void> {
    this.#receiving ??= this.#receive().finally(() => {
      this.#receiving = undefined
    })
    return this.#receiving
  }

  #open(response: Response): void {
    this.hasNoContent = response.status === 204
    this.isCompressed = /gzip|deflate|br|zstd/i.test(response.headers.get('content-encoding') ?? '')
    const objection = this.hasNoContent ? undefined : whyNoEventStream(response)
    const hint = HINTS[response.status]
    if (objection) throw new Violation('bad_response', hint ? `${objection}. ${hint}` : objection)
    this.#reader = response.body?.getReader()
    this.#pending = undefined
  }

  async #receive(): Promise<void> {
    if (this.#pending) this.#open(await this.#pending)
    while (this.blocks.length === 0 && !this.hasEnded) {
      if (--this.#chunksLeft < 0) throw new Violation('hung', 'the response never stops writing')
      // A body that fails is a disconnect like any other.
      const chunk = await this.#reader?.read().catch((error) => {
        this.failure = { cause: error?.cause ?? error }
      })
      if (chunk?.value) this.#parser.feed(chunk.value)
      else this.hasEnded = true
    }
  }
}
