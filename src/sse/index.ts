/**
 * Formats frames as text of an event stream (HTML standard, § 9.2 "Server-sent events").
 *
 * Every function returns whole blocks, each with its closing blank line, so results can be put together in any order. No
 * argument can begin a line of its own (§ 9.2.5: CRLF, LF and CR each end one): text that may have several lines is prefixed
 * line by line, and a field that has only one line refuses them.
 *
 * Bad input is a `TypeError` that names the argument. An object given for text (a `String` object) is converted once, and it
 * is the converted string that is checked and written.
 */

import type { Frame } from '../core/event.ts'
import { check } from '../internal/check.ts'
import type { Cursor, CursorInput } from '../internal/cursor.ts'
import { keptOf } from '../internal/kept.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../internal/misspelled-options.ts'
import { cursorBlock, frameBlock } from './block.ts'

export type { Cursor, CursorInput }

export interface SseFrameOptions {
  /** Written into the id, `<epoch>:<id>`, so that a browser's cursor survives a restart. Default: the bare id. */
  readonly epoch?: string | undefined
  /** `envelope`, the default: the whole frame, keys in the order of the envelope. `payload`: `frame.data` alone. */
  readonly data?: 'envelope' | 'payload' | undefined
  /**
   * Whether the `event:` line is written. Default: true for `envelope`, false for `payload`. A control frame has it
   * always; the types `error` and `open` have it never, since they would reach a page's connection handlers.
   */
  readonly event?: boolean | undefined
}

const FRAME_OPTIONS: OptionNames<SseFrameOptions> = { epoch: true, data: true, event: true }

/** At least one field. */
export interface SseFields {
  /** 1 to 256 characters of printable ASCII without a blank at an end. */
  readonly id?: string | undefined
  /** No CR, LF or NUL. Empty: the line is left out, which means the same (§ 9.2.6). */
  readonly event?: string | undefined
  /** Any text; each CRLF, LF and CR arrives as one LF. */
  readonly data?: string | undefined
  /** Milliseconds: an integer ≥ 0. */
  readonly retry?: number | undefined
}

const FIELDS: OptionNames<SseFields> = { id: true, event: true, data: true, retry: true }

/** Clients send an id back in a header, so it must be what a header can carry. */
const ID = /^[!-~]([ -~]{0,254}[!-~])?$/
const ONE_LINE = /^[^\r\n\0]*$/
const EPOCH = /^[\w-]{1,64}$/

/**
 * One frame of a bus as one block: `id: 7`, `event: <type>`, `data: <JSON>` and a blank line.
 *
 * Only an event gets an `id:` line, so no control frame ever moves a client's cursor (§ 9.2.6: the last event ID changes
 * where a block has an `id` field). `data` is `null` where JSON gives nothing (undefined, a function, a symbol). The JSON of
 * a frame that came from a bus is made once, however often it is formatted; a frame written by hand is encoded each time.
 *
 * @throws TypeError for a wrong option; a frame whose id is not an integer from 0 to 2^53 − 1, or whose type has CR, LF or
 * NUL. Throws what `JSON.stringify` throws for the data, and a `RangeError` with `code: 'too_deep'` beyond 512 levels of nesting.
 */
export function formatSseFrame(frame: Frame, options: SseFrameOptions = {}): string {
  warnOfMisspelledOptions(options, FRAME_OPTIONS)
  const { epoch, data = 'envelope', event = data === 'envelope' } = check('options', options, 'object')
  if (data !== 'envelope' && data !== 'payload') throw new TypeError("data must be 'envelope' or 'payload'")
  if (typeof event !== 'boolean') throw new TypeError('event must be a boolean')
  const type = checkText('type', frame.type, ONE_LINE)
  if (frame.id !== undefined) checkCursor(frame.id, epoch)
  const checked = type === frame.type ? frame : ({ ...frame, type } as Frame)
  return frameBlock(checked, keptOf(frame), { epoch, data, event })
}

/**
 * The **cursor block**, `id: <cursor>`, `event: cursor`, an empty `data:` and a blank line: moves the cursor of every
 * known client and shows nothing to `onmessage`.
 *
 * By the standard, a block with an `id:` line alone moves the cursor (§ 9.2.6), but Firefox, WebKit and several parsers
 * ignore a block without a data line. With an empty `data:` line they dispatch it, so it needs a name that no page listens
 * for: a listener for `message` does not hear it.
 *
 * @throws TypeError where `id` is not an integer from 0 to 2^53 − 1 or `epoch` not of the form [A-Za-z0-9_-]{1,64}.
 */
export function formatSseCursor({ id, epoch }: CursorInput): string {
  checkCursor(id, epoch)
  return cursorBlock(id, epoch)
}

/**
 * One block from strings, the low-level form. Fields that are undefined are left out; a block without data dispatches
 * nothing, and moves the cursor or sets the reconnection time all the same (§ 9.2.6).
 *
 * `data` is split at CRLF, LF and CR and nowhere else (U+2028 is a character like any other), one `data:` line each, so
 * that a conforming parser gives it back with every break, as LF, and every leading space.
 *
 * @throws TypeError for a field of a wrong type; CR, LF or NUL in `id` or `event`; an `id` that is empty, longer than 256
 * characters, not printable ASCII or with a blank at an end (clients send it back in a header); a `retry` that is not an
 * integer ≥ 0; and where no field is left.
 */
export function formatSseFields(fields: SseFields): string {
  warnOfMisspelledOptions(fields, FIELDS)
  const { id, event, data, retry } = check('fields', fields, 'object')
  let block = ''
  if (id !== undefined) block += `id: ${checkText('id', id, ID)}\n`
  if (event !== undefined && event !== '') block += `event: ${checkText('event', event, ONE_LINE)}\n`
  if (data !== undefined) block += prefixed('data: ', checkText('data', data))
  if (retry !== undefined) block += `retry: ${checkInteger('retry', retry)}\n`
  if (block === '') throw new TypeError('fields must have at least one field')
  return `${block}\n`
}

/**
 * A comment, one `: line` per line of the text, and a blank line. Clients ignore it, whatever it says (§ 9.2.6); it keeps
 * proxies from closing an idle connection (§ 9.2.7).
 *
 * @throws TypeError where `comment` is no text.
 */
export function formatSseComment(comment: string): string {
  return `${prefixed(': ', checkText('comment', comment))}\n`
}

/**
 * `retry: <ms>` and a blank line: how long a client waits before it reconnects (§ 9.2.6).
 *
 * @throws TypeError where `retry` is not an integer ≥ 0, also for a string of digits.
 */
export function formatSseRetry(retry: number): string {
  return `retry: ${checkInteger('retry', retry)}\n\n`
}

/** Each line of the text after the prefix. */
function prefixed(prefix: string, text: string): string {
  return `${prefix}${text.replace(/\r\n?|\n/g, `\n${prefix}`)}\n`
}

function checkText(name: string, value: unknown, pattern = /^/): string {
  const text = typeof value === 'object' && value ? `${value}` : value
  if (typeof text === 'string' && pattern.test(text)) return text
  throw new TypeError(`${name} must be a string that matches ${pattern}`)
}

function checkInteger(name: string, value: number): number {
  if (Number.isSafeInteger(value) && value >= 0) return value
  throw new TypeError(`${name} must be an integer >= 0`)
}

function checkCursor(id: number, epoch: string | undefined): void {
  checkInteger('id', id)
  if (epoch !== undefined) checkText('epoch', epoch, EPOCH)
}
