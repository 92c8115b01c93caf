import { RetryPolicy } from '../../../client/retry/retry-policy.ts'
import { printUnhandled } from '../../../util/print-unhandled.ts'
import type { Settings } from './options.ts'
import { isFinalRefusal, type Reply } from './reply.ts'
import type { RunRequests } from './requests.ts'

/** Resolves after the first attempt, and retries in the background: people press Stop just when the network hangs. */
export async function sendStop(requests: RunRequests, settings: Settings): Promise<void> {
  const reply = await attemptStop(requests)
  // Otherwise a late stop could end a newer run with the same key or name.
  if (requests.runId || requests.hasUniqueKey) void retryStop(reply, requests, settings).then(warnIfRefused)
  else warnIfRefused(reply)
}

/** Resolves with the last reply. */
async function retryStop(first: Reply, requests: RunRequests, settings: Settings): Promise<Reply> {
  const retries = new RetryPolicy({ ...settings.retry, isBackground: true })
  if (requests.runId) retries.onConnected()
  for (let reply = first; ; reply = await attemptStop(requests)) {
    if (isFinalRefusal(reply) || (reply.response && retries.isFinal(reply.status))) return reply
    if (!(await retries.wait(reply))) return reply
  }
}

async function attemptStop(requests: RunRequests): Promise<Reply> {
  const reply = await requests.send({ verb: 'stop' })
  reply.exchange.finish()
  return reply
}

function warnIfRefused({ isOurs, status }: Reply): void {
  if (isOurs || status < 400) return
  printUnhandled(
    'a stop request was refused by middleware or a proxy, so its run may continue',
    undefined,
    `status ${status}`,
  )
}
