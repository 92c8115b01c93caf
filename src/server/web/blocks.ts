/* The blocks of an SSE stream that carry no event: comments and `retry:`. */

import { RESUMED } from '../../protocol/stream-params.ts'
import { check } from '../../util/check.ts'

/** A comment: no client shows it, and no cursor moves. */
export const HEARTBEAT = ': heartbeat\n\n'

export const RESUME_NOTICE = /* @__PURE__ */ commentBlock(RESUMED)

export function commentBlock(text: string): string {
  return `: ${text}\n\n`
}

/** From this comment, `HeartbeatMonitor` in src/client knows after how long a silence the connection is dead. */
export function heartbeatNotice(heartbeatMs: number): string {
  return heartbeatMs < Infinity ? `: heartbeat ${heartbeatMs}\n\n` : ''
}

/** `retry:`, or nothing for 0. Out of a range each client draws its own, so that not all come back at once. */
export function retryBlock(retryMs: number | readonly [min: number, max: number] = 3000): string {
  const [min, max] =
    typeof retryMs === 'object' && retryMs?.[Symbol.iterator]
      ? retryMs
      : [retryMs as number, retryMs as number]
  check('retryMs', min, 'number', 0, Number.MAX_SAFE_INTEGER)
  check('retryMs', max, 'number', min, Number.MAX_SAFE_INTEGER)
  const drawn = min + Math.floor(Math.random() * (max - min + 1))
  return drawn ? `retry: ${drawn}\n\n` : ''
}
