import { onPathAlive } from '../../../client/http/path-probe.ts'
import { onAbort } from '../../../util/on-abort.ts'
import type { Reply } from './reply.ts'
import type { RunRequests } from './requests.ts'

/**
 * Sends a repeatable request, and sends it once more if a probe overtakes it. After a device has slept, all its idle connections may be
 * dead, and each would otherwise cost `connectTimeoutMs`. The probe is a ping, since a HEAD could reach the handler.
 */
export async function sendProbed(
  requests: RunRequests,
  send: (signal: AbortSignal) => Promise<Reply>,
  signal: AbortSignal,
  isPathInDoubt: () => boolean = () => true,
): Promise<Reply> {
  const attempt = new AbortController()
  const forgetSignal = onAbort(signal, () => attempt.abort())
  const stopProbe = onPathAlive(
    async (probeSignal) => (isPathInDoubt() ? (await requests.ping(probeSignal)).response : undefined),
    () => attempt.abort(),
  )
  const reply = await send(attempt.signal)
  stopProbe()
  forgetSignal()
  if (!attempt.signal.aborted || signal.aborted) return reply
  reply.exchange.cut()
  return send(signal)
}
