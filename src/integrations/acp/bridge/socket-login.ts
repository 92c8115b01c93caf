/* A WebSocket is one request that may last for days, so `authorize` is asked about it again while it is open. */

import { LOGIN_DURATION_MS } from '../../../server/stream/max-duration.ts'
import { bindContext } from '../../../util/async-context.ts'
import { after, pause } from '../../../util/timer.ts'
import type { Message } from '../messages.ts'
import { type Caller, type Verdict, verdictOn } from './authorize.ts'
import type { BridgeContext } from './connection.ts'
import { CLOSE, type ServerSocket } from './socket.ts'

/** How long a check admits the client's messages. */
const VALID_MS = 60_000

const RETRY_DELAYS_MS = [1000, 2000, 4000]

/** How long a check may take, with its retries. */
const TIMEOUT_MS = 30_000

/** Closes the socket once its login has ended. To be called in the async context of the upgrade, which `authorize` may read. */
export function watchLogin(socket: ServerSocket, caller: Caller, context: BridgeContext): void {
  const ask = bindContext((delays: readonly number[], reporter: BridgeContext['report']) =>
    inTime(verdictWithRetries(caller, { settings: context.settings, report: reporter }, delays)),
  )
  let isWatching = true
  /** Until `authorize` has accepted the request twice, an exception may be how it refuses a used ticket. */
  let isRepeatable = false
  let stopTimer = () => {}

  function disarm(): void {
    stopTimer()
    socket.onMessage = undefined
  }

  function stop(): void {
    isWatching = false
    disarm()
  }

  function arm(): void {
    if (!isWatching) return
    stopTimer = after(VALID_MS, () => {
      // Stop starts nothing, and so does not wait for a check of its own.
      socket.onMessage = ({ method }: Message) => method === 'session/cancel' || check()
      stopTimer = after(LOGIN_DURATION_MS - VALID_MS, check)
    })
  }

  function check(): void {
    disarm()
    const checked = isRepeatable ? ask(RETRY_DELAYS_MS, (event) => context.report(event)) : ask([], ignore)
    socket.pauseUntil(
      checked.then((verdict) => {
        isRepeatable ||= verdict === 'accepted'
        if (verdict === 'accepted' || (verdict === 'failed' && !isRepeatable)) arm()
        else socket.close(CLOSE.unauthorized, 'Unauthorized')
      }),
    )
  }

  arm()
  void socket.closed.then(stop)
  // If `authorize` refuses what it has just accepted, as with a single-use ticket, its later refusals would mean nothing.
  void ask(RETRY_DELAYS_MS, ignore).then((verdict) => {
    isRepeatable ||= verdict === 'accepted'
    if (verdict === 'refused') stop()
  })
}

function ignore(): void {}

async function verdictWithRetries(
  known: Caller,
  context: Pick<BridgeContext, 'settings' | 'report'>,
  [delayMs, ...delays]: readonly number[],
): Promise<Verdict> {
  const verdict = await verdictOn(known.request, context, known)
  if (verdict !== 'failed' || delayMs === undefined) return verdict
  await pause(delayMs)
  return verdictWithRetries(known, context, delays)
}

function inTime(verdict: Promise<Verdict>): Promise<Verdict> {
  return new Promise((resolve) => {
    const stopTimer = after(TIMEOUT_MS, () => resolve('failed'))
    void verdict.then(resolve, () => resolve('failed')).then(stopTimer)
  })
}
