/* The last resort for failures that no handler receives. Clients can cause some of them, so the output is rate-limited. */

import { evictOldest } from './evict-oldest.ts'
import { now } from './timer.ts'

const PERIOD_MS = 60_000
const MAX_PRINTS_PER_PERIOD = 20
const MAX_KINDS = 100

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
    if (last && time - last.printedAt < PERIOD_MS) {
      last.repeats++
      return
    }
    if (time - period.startedAt >= PERIOD_MS) period = { startedAt: time, prints: 0 }
    if (period.prints++ >= MAX_PRINTS_PER_PERIOD) return
    kinds.set(kind, { printedAt: time, repeats: 0 })
    evictOldest(kinds, MAX_KINDS)
    const notes = [detail, last?.repeats && `${last.repeats} more since the last report`].filter(Boolean)
    const text = `resumable-bus: ${what}${notes.length > 0 ? ` (${notes.join('; ')})` : ''}`
    // The first argument of `console.error` is a format string, and `detail` may come from a client.
    if (error === undefined) console.error(text)
    else console.error(text.replaceAll('%', '%%'), error)
  } catch {
    // The runtime has no console, or the error's getters throw.
  }
}

/** Quotes a name for `detail`, so that it cannot forge a line of the log. */
export function quoted(name: string): string {
  return JSON.stringify(name.slice(0, 200))
}

/** Not the message, which often has an ID in it. */
function originOf(error: unknown): string {
  const { code, name, stack } = Object(error) as Record<string, unknown>
  const frame = typeof stack === 'string' ? /^.*:\d+:\d+\)?$/m.exec(stack.slice(0, 2000))?.[0] : undefined
  return [code, name, frame].map((part) => String(part).slice(0, 200)).join(' ')
}
