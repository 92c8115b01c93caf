/* The one encoder of event-stream blocks, for the formatters and for every server. Its input must have been checked. */

import type { Frame } from '../../core/api/event.ts'
import { type EncodingCache, envelopeJson, payloadJson } from '../../core/payload/encoding-cache.ts'
import { CONTROL_TYPES } from '../../protocol/control-types.ts'
import { cursorText } from '../../protocol/cursor.ts'

export interface BlockOptions {
  readonly epoch?: string | undefined
  readonly data: 'envelope' | 'payload' | 'text'
  readonly event: boolean
  /** Leaves out the `id:` line. */
  readonly omitsId?: boolean
}

/** A control frame always has an `event:` line and never an id, so that it moves no client's cursor. */
export function frameBlock(
  frame: Frame,
  cache: EncodingCache,
  { epoch, data, event, omitsId }: BlockOptions,
): string {
  const { id, type } = frame
  const isControl = CONTROL_TYPES.has(type)
  const idLine = isControl || omitsId || id === undefined ? '' : `id: ${cursorText(id, epoch)}\n`
  const eventLine = isControl || (event && canBeNamed(type)) ? `event: ${type}\n` : ''
  if (data === 'text' && typeof frame.data === 'string')
    return `${idLine}${eventLine}${prefixed('data: ', frame.data)}\n`
  const json = (data === 'envelope' ? envelopeJson : payloadJson)(frame as never, cache)
  return `${idLine}${eventLine}data: ${json}\n\n`
}

/** `error` and `open` would call a page's handlers for the connection. */
export function canBeNamed(type: string): boolean {
  return type !== 'error' && type !== 'open' && type !== ''
}

/** Moves a client's cursor and shows nothing: see `formatSseCursor`. */
export function cursorBlock(id: number, epoch: string | undefined): string {
  return `id: ${cursorText(id, epoch)}\nevent: cursor\ndata:\n\n`
}

/** Each line of the text after the prefix. */
export function prefixed(prefix: string, text: string): string {
  return `${prefix}${text.replace(/\r\n?|\n/g, `\n${prefix}`)}\n`
}
