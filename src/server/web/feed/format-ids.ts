/* The `id:` lines in the output of a user's `format`. */

import { readCursor } from '../../../protocol/cursor.ts'
import { printUnhandled } from '../../../util/print-unhandled.ts'

/** Not with the flag `m`, for which U+2028 ends a line too. */
const ID_LINE = /(?:^|[\r\n])id: ?([^\r\n]*)/
const DATA_LINE = /(?:^|[\r\n])data[:\r\n]/
const FILLED_DATA_LINE = /(?:^|[\r\n])data:(?! ?(?:[\r\n]|$))/
/** The position after each blank line. */
const BLOCK_START = /(?<=\n\n|[\r\n]\r\n?)(?![\r\n])/

/** A format is usually created per request, so a mistake is printed once per bus. */
const warned = /* @__PURE__ */ new WeakSet<object>()

export function hasIdLine(text: string): boolean {
  return ID_LINE.test(text)
}

/** Whether the text has a block with an ID and without data, which clients read as a cursor block. */
export function hasCursorBlock(text: string): boolean {
  return text.split(BLOCK_START).some((block) => hasIdLine(block) && !FILLED_DATA_LINE.test(block))
}

/** Prints a warning if clients could not resume correctly from a formatted event. */
export function checkFormattedId(bus: object, text: string, needs: 'epoch' | 'id'): void {
  const id = ID_LINE.exec(text)?.[1]
  const cursor = readCursor(id ?? '')
  if (cursor && (needs === 'id' || cursor.epoch)) return
  if (warned.has(bus) || !DATA_LINE.test(text)) return
  warned.add(bus)
  const mistake = cursor
    ? 'an ID without the epoch, so clients silently lose events at a restart'
    : id === undefined
      ? 'an event without an ID, so clients get events again after a reconnect'
      : 'an ID that is not a cursor, such as "id: undefined", so clients cannot resume'
  printUnhandled(
    `format wrote ${mistake}. Use data: 'text' or 'payload' instead, or write the ID as <bus.epoch>:<frame.id>, as formatSseFrame does with its epoch option. ` +
      `If this is intended, set cursor: ${cursor ? "'id'" : 'false'}`,
  )
}

/** Puts the line into the last block with data, so that a client that disconnects between two blocks asks for all of them again. */
export function withIdOnLastBlock(text: string, idLine: string): string {
  const blocks = text.split(BLOCK_START)
  const last = blocks.map((block) => DATA_LINE.test(block)).lastIndexOf(true)
  blocks.splice(Math.max(last, 0), 0, idLine)
  return blocks.join('')
}
