/*
 * Tells a dead connection from a slow handler or a slow upload, while a request to a resumable URL waits for its headers.
 *
 * A plain timeout would restart a slow upload for ever, and lose a slow handler's error response, which the server does not keep.
 * So the request stays open, and the watchdog asks for its run over another connection.
 */

import { MIN_UPLOAD_BYTES_PER_MS } from '../../../client/http/upload-timeout.ts'
import { RetryPolicy } from '../../../client/retry/retry-policy.ts'
import { createError } from '../../../util/errors.ts'
import { onAbort } from '../../../util/on-abort.ts'
import { now, settlesWithin } from '../../../util/timer.ts'
import type { Settings } from './options.ts'
import type { Reply } from './reply.ts'
import type { RunRequests } from './requests.ts'
import { sendProbed } from './send-probed.ts'

/** The original response gets this head start, because only it can carry the handler's cookies or error. */
const HEAD_START_MS = 1000

/** Resolves with the reply from either connection. Rejects if the server was unreachable for `giveUpMs`. */
export async function sendWatched(
  requests: RunRequests,
  verb: 'start' | 'resume',
  retryCount: number,
  settings: Settings,
  signal: AbortSignal,
): Promise<Reply> {
  const race = new AbortController()
  const forgetSignal = onAbort(signal, () => race.abort())
  // A slower upload is restarted, with twice the time for each retry.
  const uploadMs =
    verb === 'start' ? (requests.bodyBytes / MIN_UPLOAD_BYTES_PER_MS) * 2 ** Math.min(retryCount, 4) : 0
  const original = requests.send({ verb, signal: race.signal, timeoutMs: Infinity })
  const watchdog = watch(requests, now() + uploadMs, settings, race.signal).then((reply) => reply ?? original)
  let winner: Reply | undefined
  try {
    winner = await Promise.race([original, watchdog])
    return winner
  } finally {
    forgetSignal()
    race.abort()
    const closeIfLost = (reply: Reply): void => {
      if (reply !== winner) reply.exchange.cut()
    }
    for (const reply of [original, watchdog]) reply.then(closeIfLost, () => {})
  }
}

/** Resolves with a reply to use in place of the original one, or with undefined once the signal has aborted. */
async function watch(
  requests: RunRequests,
  uploadDeadline: number,
  settings: Settings,
  signal: AbortSignal,
): Promise<Reply | undefined> {
  const aborted = new Promise<void>((resolve) => onAbort(signal, resolve))
  for (;;) {
    await settlesWithin(settings.connectTimeoutMs, aborted)
    await untilReachable(requests, settings, signal)
    if (signal.aborted) return undefined
    // While the handler is working, this request times out.
    const reply = await requests.send({ verb: 'resume', signal })
    if (!reply.isOurs || reply.refusal === 'unavailable') {
      reply.exchange.cut()
      continue
    }
    await settlesWithin(HEAD_START_MS, aborted)
    if (reply.refusal !== 'run_unknown') return reply
    reply.exchange.cut()
    if (now() >= uploadDeadline) {
      return {
        exchange: reply.exchange,
        status: 0,
        error: createError('connection_timeout', 'the request did not reach the server', { type: TypeError }),
      }
    }
  }
}

async function untilReachable(requests: RunRequests, settings: Settings, signal: AbortSignal): Promise<void> {
  const retries = new RetryPolicy(settings.retry)
  while (!signal.aborted) {
    const reply = await sendProbed(requests, (signal) => requests.ping(signal), signal)
    if (reply.response || signal.aborted) return
    if (!(await retries.wait(reply, signal))) throw reply.error
  }
}
