/** A stand-in for a language model. Each token's text is the time when it was due, from which its reader computes the latency. */

export const TOKENS_PER_SECOND = 50
export const TOKEN_GAP_MS = 1000 / TOKENS_PER_SECOND

/** Unlike `performance.now()`, it has the same origin in every process. */
export const clockMs = () => Number(process.hrtime.bigint()) / 1e6

/** Never waits for the reader, and catches up if the event loop was blocked. */
export function generateTokens({ count, onToken, onEnd }) {
  const start = clockMs()
  let sent = 0
  function emitDue() {
    for (; sent < count; sent++) {
      const due = start + sent * TOKEN_GAP_MS
      const earlyMs = due - clockMs()
      if (earlyMs > 0) return void setTimeout(emitDue, Math.ceil(earlyMs))
      onToken({ type: 'text-delta', id: '0', delta: `^${due.toFixed(2)}` })
    }
    onEnd()
  }
  emitDue()
}

/** @type {(line: string) => number | undefined} */
export function dueTimeIn(line) {
  const mark = line.indexOf('^')
  return mark === -1 ? undefined : Number.parseFloat(line.slice(mark + 1))
}
