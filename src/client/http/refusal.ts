/* The answers of a server that are not what was asked for: whether it helps to ask again, and when. */

import { SseHttpError } from './errors.ts'
import type { Exchange } from './exchange.ts'

// A wrong value must not stop a client for years.
const MAX_RETRY_AFTER_MS = 3_600_000

/** Whether a server that answers with this status would answer the same request so again. */
export function isFinalStatus(status: number): boolean {
  return !/^(408|425|429|5..)$/.test(`${status}`)
}

/** A gateway sends these statuses when it cannot reach its backend. */
export function isGatewayStatus(status: number): boolean {
  return status === 502 || status === 503 || status === 504
}

export interface Refusal {
  readonly error: SseHttpError
  /** The same request would be refused again. */
  readonly isFinal: boolean
  /** The delay that the server asks for with `Retry-After`. */
  readonly retryAfterMs: number
}

/** Says why an answer is no event stream, or returns undefined for one. Its status must be 200 (HTML standard, § 9.2.3). */
export function whyNoEventStream({ status, headers }: Response): string | undefined {
  if (status !== 200) return `the server responded with ${status}`
  const type = headers.get('content-type')
  if (/^text\/event-stream\s*([;,]|$)/i.test(type ?? '')) return undefined
  return `the content type is ${type}, not text/event-stream`
}

/** `reason` becomes the message of the error, and the text of the answer its body. */
export async function readRefusal(
  reason: string,
  { status, headers }: Response,
  url: string,
  exchange: Exchange,
): Promise<Refusal> {
  return {
    error: new SseHttpError(reason, status, url, await exchange.textBeginning()),
    isFinal: isFinalStatus(status),
    retryAfterMs: retryAfterMsOf(headers),
  }
}

/** `Retry-After` is seconds or an HTTP date, and an hour at most. `Date.parse` reads a date out of almost anything. */
export function retryAfterMsOf(headers: Headers): number {
  const value = headers.get('retry-after') ?? ''
  let ms = 0
  if (/^\d{1,9}$/.test(value)) ms = Number(value) * 1000
  else if (/GMT$/.test(value)) ms = Date.parse(value) - Date.now() || 0
  return Math.max(0, Math.min(ms, MAX_RETRY_AFTER_MS))
}
