/* The options `greeting` and `heartbeatEvent`: blocks of the application that are not events of the bus. */

import { isReservedType } from '../../core/event.ts'
import { EPHEMERAL_EVENT } from '../../protocol/stream-params.ts'
import { wrongType } from '../../util/check.ts'
import { invalidArgument } from '../../util/errors.ts'
import { toJson } from '../../util/json-depth.ts'
import { warnOfMisspelledOptions } from '../../util/misspelled-options.ts'
import { canBeNamed, prefixed } from '../../wire/sse/block.ts'

export const EVENT_NAME = /^[^\r\n\0]+$/
const KEYS = { event: true, data: true }

/** A block without an ID. Throws a `TypeError` naming the option. */
export function messageBlock(
  option: string,
  message: { readonly event?: unknown; readonly data: unknown },
): string {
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
