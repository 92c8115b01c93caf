/* Reads one SSE response block by block. Unlike `connectBus`, it hides nothing: no deduplication, and no resync of its own. */

import { BlockParser } from '../client/block-parser.ts'
import { whyNoEventStream } from '../client/refusal.ts'
import { Violation } from './violation.ts'

export interface WireBlock {
  readonly id: string | undefined
  readonly event: string | undefined
  readonly data: string
}

/** A source that is always ready would keep timers, and so the timeout, from ever firing. */
const MAX_CHUNKS = 100_000

export class EndpointConnection {
  /** Blocks that have arrived and were not taken yet. A disconnect loses them. */
  readonly blocks: WireBlock[] = []
  hasEnded = false
  /** Set if the body ended with an error. */
  failure: { readonly cause: unknown } | undefined
  readonly #reader: ReadableStreamDefaultReader<Uint8Array> | undefined
  readonly #parser: BlockParser
  #receiving: Promise<void> | undefined
  #chunks = 0

  constructor(response: Response) {
    const objection = response.status === 204 ? undefined : whyNoEventStream(response)
    if (objection) throw new Violation('bad_response', objection)
    this.#reader = response.body?.getReader()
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

  async #receive(): Promise<void> {
    while (this.blocks.length === 0 && !this.hasEnded) {
      if (++this.#chunks > MAX_CHUNKS) throw new Violation('hung', 'the response never stops writing')
      // A body that fails is a disconnect like any other.
      const chunk = await this.#reader?.read().catch((error) => {
        this.failure = { cause: error?.cause ?? error }
      })
      if (chunk?.value) this.#parser.feed(chunk.value)
      else this.hasEnded = true
    }
  }
}
