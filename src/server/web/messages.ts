/* The options `greeting` and `heartbeatEvent`: blocks of the application that are not events of the bus. */

import { isReservedType } from '../../core/api/event.ts'
import { EPHEMERAL_EVENT, TEXT_MESSAGES } from '../../protocol/stream-params.ts'
import { wrongType } from '../../util/check.ts'
import { invalidArgument } from '../../util/errors.ts'
import { toJson } from '../../util/json-depth.ts'
import { warnOfMisspelledOptions } from '../../util/misspelled-options.ts'
import { canBeNamed, prefixed } from '../../wire/sse/block.ts'
import { commentBlock, HEARTBEAT, heartbeatNotice } from './blocks.ts'

export const EVENT_NAME = /^[^\r\n\0]+$/
const KEYS = { event: true, data: true }

interface Message {
  readonly event?: unknown
  readonly data: unknown
}

interface MessageOptions {
  readonly greeting?: Message | undefined
  readonly heartbeatEvent?: string | Message | undefined
  readonly heartbeatMs?: number | undefined
  readonly data?: string | undefined
}

export function greetingOf({
  greeting,
  heartbeatEvent,
  heartbeatMs,
  data = 'envelope',
}: MessageOptions): string {
  const hasText = [greeting, heartbeatEvent].some(
    (one) => typeof one === 'object' && typeof one?.data === 'string',
  )
  const notice = hasText && data === 'envelope' ? commentBlock(TEXT_MESSAGES) : ''
  if (greeting === undefined) return notice
  // A client would otherwise take a greeting named `ping` for the first of regular heartbeats.
  const noHeartbeats = heartbeatMs === 0 && data === 'envelope' ? heartbeatNotice(0) : ''
  return notice + noHeartbeats + messageBlock('greeting', greeting)
}

export function heartbeatOf({ heartbeatEvent }: MessageOptions): string {
  if (heartbeatEvent === undefined) return HEARTBEAT
  if (typeof heartbeatEvent === 'object') return messageBlock('heartbeatEvent', heartbeatEvent)
  return `event: ${heartbeatEvent}\ndata: {}\n\n`
}

/** A block without an ID. Throws a `TypeError` naming the option. */
function messageBlock(option: string, message: Message): string {
  if (typeof message !== 'object' || !message) throw wrongType(option, '{ event?, data }', message)
  warnOfMisspelledOptions(message, KEYS)
  const { event, data } = message
  if (data === undefined || typeof data === 'function')
    throw wrongType(`${option}.data`, 'a string or a JSON value', data)
  return `${eventLine(option, event)}${prefixed('data: ', typeof data === 'string' ? data : jsonOf(option, data))}\n`
}

function eventLine(option: string, event: unknown): string {
  if (event === undefined) return ''
  if (typeof event !== 'string' || !EVENT_NAME.test(event)) {
    throw invalidArgument(`${option}.event must be a non-empty string without CR, LF or NUL`)
  }
  if (isReservedType(event) || event === EPHEMERAL_EVENT || !canBeNamed(event)) {
    throw invalidArgument(`${option}.event must not be the reserved name ${event}`)
  }
  return `event: ${event}\n`
}

function jsonOf(option: string, data: unknown): string {
  try {
    return toJson(data)
  } catch (cause) {
    throw Object.assign(invalidArgument(`${option}.data must be a string or JSON-serializable`), { cause })
  }
}
