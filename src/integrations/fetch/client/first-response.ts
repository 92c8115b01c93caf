/* Gets the first response of a call. A request is repeated only if the server is known to deduplicate it, or did not run it. */

import { throwIfAborted } from '../../../client/http/abort.ts'
import { isGatewayStatus } from '../../../client/http/refusal.ts'
import { RetryPolicy } from '../../../client/retry/retry-policy.ts'
import { settlesWithin } from '../../../util/timer.ts'
import { RUN_HEADER } from '../wire.ts'
import { sendWatched } from './header-watchdog.ts'
import type { Settings } from './options.ts'
import { isFinalRefusal, type Reply } from './reply.ts'
import type { RunRequests } from './requests.ts'

/** The end of a truncated response arrives together with its headers. */
const TRUNCATION_CHECK_MS = 250

/**
 * Resolves with the reply to return to the caller. Rejects with a refusal or a network error.
 *
 * A 502, 503 or 504 may be a gateway's or the handler's own, and a handler that fails frees its key. So the next request only asks
 * for the run. If the server is reachable and has none, the request is sent once more; a second such response is the handler's.
 */
export async function firstResponse(
  requests: RunRequests,
  isResumable: boolean,
  settings: Settings,
  signal: AbortSignal,
): Promise<Reply> {
  const retries = new RetryPolicy(settings.retry)
  let verb: 'start' | 'resume' = 'start'
  let mayRestart = requests.isRepeatable
  /** The last 502, 503 or 504 to a `start`. The caller gets it if nothing better comes. */
  let fallback: Reply | undefined
  let result: Reply | undefined
  try {
    for (;;) {
      const reply: Reply = isResumable
        ? await sendWatched(requests, verb, retries.schedule.attempt, settings, signal)
        : await requests.send({ verb, signal, timeoutMs: Infinity })
      const { response, refusal, status } = reply
      // The route that redirected has already done its work.
      const mayRetry = (isResumable || refusal === 'unavailable') && !response?.redirected
      const isInDoubt = mayRetry && (await mayBeDisconnect(reply))
      if (response && !refusal && !isInDoubt) return reply

      if (isInDoubt && verb === 'start' && isGatewayStatus(status)) {
        fallback?.exchange.cut()
        fallback = reply
      } else reply.exchange.cut()
      throwIfAborted(signal)

      if (!response && requests.isInvalid(reply.error)) throw reply.error

      const hasNoRun = verb === 'resume' && refusal === 'run_unknown'
      if (hasNoRun && mayRestart) {
        mayRestart = false
        verb = 'start'
        continue
      }
      const isBodySpent = verb === 'start' && refusal !== undefined && !requests.isRepeatable
      if (!mayRetry || isBodySpent || (isFinalRefusal(reply) && !hasNoRun)) throw reply.error
      if (hasNoRun || !(await retries.wait({ ...reply, isUrgent: true }, signal))) {
        if (!fallback) throw reply.error
        result = fallback
        return result
      }
      // A resume never calls the handler, so this failure was not the handler's.
      if (verb === 'resume') mayRestart = requests.isRepeatable
      if (isInDoubt || !requests.isRepeatable) verb = 'resume'
    }
  } finally {
    if (fallback !== result) fallback?.exchange.cut()
  }
}

async function mayBeDisconnect({ response, isOurs, status }: Reply): Promise<boolean> {
  // Even an empty run header shows that the response came through `resumable`.
  if (!response || isOurs || response.headers.has(RUN_HEADER)) return false
  return isGatewayStatus(status) || isTruncated(response)
}

/** Over plain HTTP, Chromium reports a connection that closes within the headers as a complete response with an empty body. */
async function isTruncated(response: Response): Promise<boolean> {
  const { ok, status, headers } = response
  const isFramed =
    status === 204 || status === 205 || headers.has('content-length') || headers.has('transfer-encoding')
  // With `node-fetch`, an unread clone would stall the original.
  if (!ok || isFramed || !response.body?.getReader) return false
  let reader: ReadableStreamDefaultReader | undefined
  try {
    reader = response.clone().body?.getReader()
  } catch {
    // Not every `fetch` can clone its responses. Chromium's can.
  }
  if (!reader) return false
  const isEmpty = reader.read().then(
    ({ done }) => done,
    () => false,
  )
  const isInTime = await settlesWithin(TRUNCATION_CHECK_MS, isEmpty)
  reader.cancel().catch(() => {})
  return isInTime && isEmpty
}
