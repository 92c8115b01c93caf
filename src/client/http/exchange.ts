/*
 * One request and its answer, up to the end of the body.
 *
 * When an exchange is cut, every call that waits rejects at once. Not every `fetch` and not every body does that by itself.
 */

import { createError } from '../../util/errors.ts'
import { after } from '../../util/timer.ts'
import { abortReason } from './abort.ts'
import { ReadAhead } from './read-ahead.ts'
import { cancelBody, checkResponse, readerOf, unreadable } from './response-body.ts'

const MAX_TEXT_LENGTH = 65_536
const MAX_TEXT_MS = 1000

export class Exchange {
  /** It was cut because nothing came within the time of `limitTo`. */
  hasTimedOut = false
  readonly #controller = new AbortController()
  /** Kept here because React Native's signals drop the reason. */
  #reason: unknown
  #response: Response | undefined
  /** Acquired by the first read, so that an unread response can be passed on. */
  #reader: ReadAhead | undefined
  #stopTimer = () => {}

  /** Sends the request. Resolves when the response headers have arrived. */
  open(send: (signal: AbortSignal) => Promise<Response>): Promise<Response> {
    const { signal } = this.#controller
    return new Promise((resolve, reject) => {
      this.#throwIfCut()
      signal.addEventListener('abort', () => reject(this.#reason ?? abortReason(signal)))
      send(signal)
        .then((response) => {
          this.#response = response
          // The cut has rejected this call already. The head came too late.
          if (signal.aborted) this.#cancelBody()
          checkResponse(response)
          resolve(response)
        })
        .catch(reject)
    })
  }

  /** Begins to read the body, as the first `read` does otherwise. */
  readAhead(): void {
    const body = this.#response?.body
    const reader = body && !this.#reader && readerOf(body)
    if (reader) this.#reader = new ReadAhead(reader)
  }

  /** The next bytes of the body, or undefined at its end. */
  async read(): Promise<Uint8Array | undefined> {
    try {
      this.readAhead()
      const bytes = this.#reader ? (await this.#reader.read()).value : await this.#readBuffered()
      this.stopTimer()
      // A body that was cut ends, or fails in a way of its own. The reason of the cut says more.
      this.#throwIfCut()
      if (bytes && typeof bytes.byteLength !== 'number') throw unreadable()
      return bytes
    } catch (error) {
      this.#throwIfCut()
      throw error
    }
  }

  /** The rest of the body as text. */
  async text(): Promise<string> {
    const decoder = new TextDecoder()
    let text = ''
    for (let bytes = await this.read(); bytes; bytes = await this.read()) {
      text += decoder.decode(bytes, { stream: true })
    }
    return text + decoder.decode()
  }

  /** The beginning of the text, for an error: at most 65,536 characters, and only what comes within a second. */
  async textBeginning(): Promise<string> {
    const decoder = new TextDecoder()
    let text = ''
    const stopTimer = after(MAX_TEXT_MS, () => this.#cancelBody(), 'awaited')
    try {
      while (text.length < MAX_TEXT_LENGTH) {
        const bytes = await this.read()
        if (!bytes) break
        text += decoder.decode(bytes, { stream: true })
      }
    } catch {
      // The status of the answer says enough.
    }
    stopTimer()
    return text.slice(0, MAX_TEXT_LENGTH)
  }

  /** Cuts the exchange after `ms`, unless `stopTimer` is called before. */
  limitTo(ms: number, reason: string): void {
    this.stopTimer()
    const onTimeout = () => {
      this.hasTimedOut = true
      this.cut(createError('connection_timeout', reason))
    }
    this.#stopTimer = after(ms, onTimeout, 'awaited')
  }

  stopTimer(): void {
    this.#stopTimer()
  }

  /** Ends an exchange of which enough was read. The rest of the body is dropped. */
  finish(): void {
    this.stopTimer()
    this.#cancelBody()
  }

  /** Ends the exchange. Calls that wait reject with the reason. */
  cut(reason?: unknown): void {
    this.stopTimer()
    this.#reason ??= reason
    this.#controller.abort(reason)
    this.#cancelBody()
  }

  /** Leaves the unread body to somebody else. From now on, `cut` only aborts the request. */
  release(): void {
    this.stopTimer()
    this.#response = undefined
  }

  /** React Native's built-in `fetch` has no `body`: it buffers the whole response. */
  async #readBuffered(): Promise<Uint8Array | undefined> {
    const response = this.#response
    this.#response = undefined
    if (!response || response.body === null) return undefined
    if (!response.arrayBuffer) throw unreadable()
    return new Uint8Array(await response.arrayBuffer())
  }

  #throwIfCut(): void {
    const { signal } = this.#controller
    if (signal.aborted) throw this.#reason ?? abortReason(signal)
  }

  #cancelBody(): void {
    cancelBody(this.#reader ?? this.#response?.body).catch(() => {})
  }
}
