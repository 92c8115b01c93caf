/*!
 * This module contains @noble/hashes, https://github.com/paulmillr/noble-hashes
 *
 * The MIT License (MIT)
 *
 * Copyright (c) 2022 Paul Miller (https://paulmillr.com)
 *
 * Permission is hereby granted, free of charge, to any person obtaining a copy
 * of this software and associated documentation files (the “Software”), to deal
 * in the Software without restriction, including without limitation the rights
 * to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
 * copies of the Software, and to permit persons to whom the Software is
 * furnished to do so, subject to the following conditions:
 *
 * The above copyright notice and this permission notice shall be included in
 * all copies or substantial portions of the Software.
 *
 * THE SOFTWARE IS PROVIDED “AS IS”, WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
 * IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
 * FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
 * AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
 * LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
 * OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN
 * THE SOFTWARE.
 */
/* Digests of what must not be kept: a log's keys, owners and credentials, or large values. Web Crypto would cost a trip to another thread for each one. */

import { sha256 } from '@noble/hashes/sha2.js'
import { bytesToHex, utf8ToBytes } from '@noble/hashes/utils.js'

/** A character that no binary string contains. */
const NO_BYTE = '\u0100'

/** SHA-256, truncated to 32 hex digits. Part of the stored format: logs are found by these digests. */
export function digest(...parts: string[]): string {
  return bytesToHex(sha256(utf8ToBytes(JSON.stringify(parts))).subarray(0, 16))
}

/** The digest of a request body. It ignores the boundary of a multipart form, which clients choose at random for each attempt. */
export class BodyDigest {
  readonly #hash = sha256.create()
  readonly #boundary: string | undefined
  /** The last characters, which may be the start of a boundary. */
  #tail = ''

  constructor(contentType: string | null) {
    this.#boundary = /^multipart\/.*?boundary="?([^";]{1,70})/i.exec(contentType ?? '')?.[1]
  }

  update(bytes: Uint8Array): void {
    if (!this.#boundary) {
      this.#hash.update(bytes)
      return
    }
    const text = (this.#tail + toBinaryString(bytes)).replaceAll(`--${this.#boundary}`, NO_BYTE)
    const tailLength = this.#boundary.length + 1
    this.#hash.update(utf8ToBytes(text.slice(0, -tailLength)))
    this.#tail = text.slice(-tailLength)
  }

  finish(): string {
    return bytesToHex(this.#hash.update(utf8ToBytes(this.#tail)).digest().subarray(0, 16))
  }
}

/** One character for each byte. */
function toBinaryString(bytes: Uint8Array): string {
  let text = ''
  // In pieces, since a call with more than about 100,000 arguments overflows the stack.
  for (let at = 0; at < bytes.length; at += 8192) {
    text += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(at, at + 8192))
  }
  return text
}
