/*
 * The last resort for failures that no handler receives. Clients can cause some of them and choose parts of their text, so the output
 * is rate-limited, truncated and escaped.
 */

import { evictOldest } from './evict-oldest.ts'
import { now } from './timer.ts'

const PERIOD_MS = 60_000
const MAX_PRINTS_PER_PERIOD = 20
const MAX_KINDS = 100
const MAX_NAME_LENGTH = 200
const MAX_LINE_LENGTH = 1000
const MAX_FRAMES = 10
const MAX_CAUSES = 2

/** Control characters, line separators and bidirectional overrides. */
const UNPRINTABLE = /[^ -~\xa0-\u2027\u202f-\uffff]/g

const kinds = /* @__PURE__ */ new Map<string, { readonly printedAt: number; repeats: number }>()
let period = { startedAt: -Infinity, prints: 0 }

/**
 * Prints a failure with `console.error`, at most once per kind and minute. Never throws.
 *
 * `what` says what failed and which option would receive it. With the error's code and the place that threw it, it is the kind, so
 * text that varies belongs in `detail`.
 */
export function printUnhandled(what: string, error?: unknown, detail?: string): void {
  try {
    const time = now()
    const kind = `${what} ${originOf(error)}`
    const last = kinds.get(kind)
    // The clock jumps back when a test switches between real and fake timers.
    if (last && Math.abs(time - last.printedAt) < PERIOD_MS) {
      last.repeats++
      return
    }
    if (Math.abs(time - period.startedAt) >= PERIOD_MS) period = { startedAt: time, prints: 0 }
    if (period.prints++ >= MAX_PRINTS_PER_PERIOD) return
    kinds.set(kind, { printedAt: time, repeats: 0 })
    evictOldest(kinds, MAX_KINDS)
    const notes = [detail, last?.repeats && `${last.repeats} more since the last report`].filter(Boolean)
    const heading = `resumable-bus: ${what}${notes.length > 0 ? ` (${notes.join('; ')})` : ''}`
    const lines = error === undefined ? [heading] : [heading, ...linesOf(error, MAX_CAUSES)]
    // A single argument is not a format string.
    console.error(lines.map(printable).join('\n  '))
  } catch {
    // The runtime has no console, or the error's getters throw.
  }
}

/** Quotes a name for `detail`. */
export function quoted(name: string): string {
  return JSON.stringify(name.slice(0, MAX_NAME_LENGTH))
}

/** Not the message, which often has an ID in it. */
function originOf(error: unknown): string {
  const { code, name } = Object(error) as Record<string, unknown>
  return [code, name, framesOf(error)[0]].map((part) => String(part).slice(0, MAX_NAME_LENGTH)).join(' ')
}

/** Leaves out an error's other properties, in which libraries put rows, requests and credentials. */
function linesOf(error: unknown, causes: number, prefix = ''): string[] {
  const { name = 'Error', message = 'no message', code, cause } = Object(error) as Record<string, unknown>
  const summary =
    Object(error) === error ? `${name}${code === undefined ? '' : ` [${code}]`}: ${message}` : String(error)
  const rest = cause === undefined || causes === 0 ? [] : linesOf(cause, causes - 1, 'caused by ')
  return [prefix + summary, ...framesOf(error), ...rest]
}

function framesOf(error: unknown): string[] {
  const { message, stack } = Object(error) as Record<string, unknown>
  if (typeof stack !== 'string') return []
  // In V8 the stack begins with the message, whose lines may look like frames.
  const lines = stack.replace(`: ${message}`, '').split('\n', 2 * MAX_FRAMES)
  return lines.filter((line) => /:\d+:\d+\)?$/.test(line)).slice(0, MAX_FRAMES)
}

function printable(line: string): string {
  const escaped = (character: string) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
  return line.slice(0, MAX_LINE_LENGTH).replaceAll('\n', '\\n').replace(UNPRINTABLE, escaped)
}
