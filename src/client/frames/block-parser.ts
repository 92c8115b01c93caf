/*!
 * This module contains eventsource-parser, https://github.com/rexxars/eventsource-parser
 *
 * MIT License
 *
 * Copyright (c) 2026 Espen Hovlandsdal <espen@hovlandsdal.com>
 *
 * Permission is hereby granted, free of charge, to any person obtaining a copy
 * of this software and associated documentation files (the "Software"), to deal
 * in the Software without restriction, including without limitation the rights
 * to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
 * copies of the Software, and to permit persons to whom the Software is
 * furnished to do so, subject to the following conditions:
 *
 * The above copyright notice and this permission notice shall be included in all
 * copies or substantial portions of the Software.
 *
 * THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
 * IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
 * FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
 * AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
 * LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
 * OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE
 * SOFTWARE.
 */
/*
 * Turns the bytes of one connection into blocks. Where the bytes are cut into chunks makes no difference.
 *
 * A block that is larger than allowed is parsed up to the limit, for its id and its name, and skipped from there to its end. So
 * memory stays bounded, and the blocks after it arrive.
 */

import { createParser } from 'eventsource-parser'
import type { BlockHandler } from './block-handler.ts'

export class BlockParser {
  readonly #handler: BlockHandler
  readonly #parser: ReturnType<typeof createParser>
  // Keeps the byte order mark: the parser strips one, and the decoder would strip a second.
  readonly #decoder = new TextDecoder('utf-8', { ignoreBOM: true })
  /**
   * An unfinished block is cut when its text is longer than this. That leaves room for field names and for further lines. The
   * data itself is measured when the block ends, so that the limit does not depend on the chunks.
   */
  readonly #maxUnfinishedLength: number
  /** The number of characters since the last blank line. The parser holds no more than that. */
  #unfinishedLength = 0
  /** A blank line may begin in one chunk and end in the next. */
  #lastCharacter = ''
  /** The id of the block that has just ended, as long as no data came with it. */
  #idWithoutData: string | undefined
  /** The last character of a block that is being skipped; empty while none is. */
  #skipped = ''

  /** `maxBufferSize`: characters that the data of one block may have. */
  constructor(handler: BlockHandler, maxBufferSize: number) {
    this.#handler = handler
    this.#maxUnfinishedLength = 2 * maxBufferSize + 1024
    this.#parser = createParser({
      onComment: (comment) => handler.onComment(comment),
      onRetry: (ms) => handler.onRetry(ms),
      // Comes in front of the data of the same block.
      onId: (id) => {
        this.#endCursorBlock()
        this.#idWithoutData = id
      },
      onEvent: ({ id, event, data }) => {
        if (id === undefined) this.#endCursorBlock()
        else this.#idWithoutData = undefined
        if (this.#skipped || data.length > maxBufferSize) handler.onTooLarge(id, event, data)
        else handler.onBlock(id, event, data)
      },
    })
  }

  /** Parses the next chunk. A block that the end of the connection cuts off is dropped (HTML standard, § 9.2.6). */
  feed(bytes: Uint8Array): void {
    // Only a chunk that ends in ASCII cannot have cut a character. A decoder that has nothing to remember takes half as long.
    // A `fetch` of the user may give other buffers, which have no `at`.
    const stream = !((bytes.at?.(-1) as number) < 0x80)
    const text = this.#decoder.decode(bytes, { stream })
    this.#parse(this.#skipped ? this.#skip(text) : text)
  }

  #parse(text: string): void {
    this.#parser.feed(text)
    this.#endCursorBlock()
    const recent = this.#lastCharacter + text
    const unfinished = afterLastBlankLine(recent)
    this.#lastCharacter = recent.slice(-1)
    this.#unfinishedLength = unfinished === recent ? this.#unfinishedLength + text.length : unfinished.length
    if (this.#unfinishedLength > this.#maxUnfinishedLength) this.#cut(text)
  }

  /** Ends the unfinished block, which is too large, and skips the rest of it. */
  #cut(text: string): void {
    this.#unfinishedLength = 0
    this.#skipped = text.slice(-1)
    // The parser ignores an id with a NUL, so an id that was cut in half does not count. A block without data is dropped.
    this.#parser.feed('\0\n\n')
    this.#endCursorBlock()
  }

  /** Returns what follows the block that is being skipped. */
  #skip(text: string): string {
    const rest = this.#skipped + text
    const end = rest.search(BLANK_LINE)
    this.#skipped = end < 0 ? rest.slice(-1) : ''
    return end < 0 ? '' : rest.slice(end + 2)
  }

  #endCursorBlock(): void {
    const id = this.#idWithoutData
    if (id === undefined) return
    this.#idWithoutData = undefined
    this.#handler.onBlock(id, 'cursor', '')
  }
}

/** Two ends of lines in a row. Lines end with LF, CR or CRLF, so CR and LF together are only one. */
const BLANK_LINE = /\n\n|[\r\n]\r/

/** Returns the whole text if it has no blank line. */
function afterLastBlankLine(text: string): string {
  let rest = text
  for (const ends of ['\n\n', '\n\r', '\r\r']) {
    // `includes` is much faster than `lastIndexOf` at finding nothing, as in the middle of a large block.
    if (rest.includes(ends)) rest = rest.slice(rest.lastIndexOf(ends) + 2)
  }
  return rest
}
