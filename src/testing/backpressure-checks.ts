/* The fixed scenarios that `backpressure` adds to `checkEndpoint`. In each, the client stops reading. */

import { wrongType } from '../util/check.ts'
import { readOptions } from '../util/read-options.ts'
import { BufferFiller, bytesOf, type FillEnd, MAX_EVENTS } from './buffer-filler.ts'
import type { RunContext } from './endpoint-run.ts'
import type { FixedCheck } from './fixed-check.ts'
import { Violation, type ViolationCode } from './violation.ts'

const RULES = {
  maxBufferedBytes: { type: 'number', max: Number.MAX_SAFE_INTEGER, default: 5_000_000 },
} as const

const REMEDY =
  "Give each client its own subscription. Wait for 'drain' or 'close' when res.write returns false, await each write, or enqueue one event per pull.\n" +
  'If a library cannot wait, use serveSse or sseResponse'

/** The causes of the failures that follow once the client reads again. */
const CAUSES: Partial<Record<ViolationCode, string>> = {
  silent_gap: `the route skipped events for a client that was not reading. ${REMEDY}. To drop events, send state_resync_required`,
  hung: "the route did not continue when the client read again. Resume writing at the response's 'drain', or in the stream's pull",
}

const TOO_FEW_BYTES = `up to ${MAX_EVENTS} events did not fill a buffer. Generate larger \`events\` or more that pass \`filter\`, or lower \`maxBufferedBytes\``
const TOO_SLOW =
  'the route takes events too slowly to fill a buffer. Generate larger `events`, or lower `maxBufferedBytes`'

export class BackpressureChecks {
  /** Set if a scenario has passed without filling a buffer. */
  whyUntested: string | undefined
  readonly all: readonly FixedCheck[] = [
    {
      rule: 'If a client stops reading, the route must wait, disconnect it, or announce what it drops.',
      path: 'backpressure:buffer',
      run: (context) => this.#checkBuffer(context),
    },
    {
      rule: 'A disconnect must end the subscription, even while the route waits for the client to read.',
      path: 'backpressure:unsubscribe',
      run: (context) => this.#checkUnsubscribe(context),
    },
  ]
  readonly #maxBufferedBytes: number
  /** How the first scenario's publishing ended. */
  #fillEnd: FillEnd | undefined

  /** Takes the `backpressure` parameter, and throws if it is invalid. */
  constructor(parameter: unknown = false) {
    const options = typeof parameter === 'boolean' ? {} : parameter
    if (typeof options !== 'object' || options === null || Array.isArray(options))
      throw wrongType('backpressure', 'a boolean or { maxBufferedBytes }', parameter)
    this.#maxBufferedBytes = readOptions(options as { maxBufferedBytes?: number }, RULES).maxBufferedBytes
  }

  async #checkBuffer(context: RunContext): Promise<void> {
    const filler = await BufferFiller.start(context, this.#maxBufferedBytes)
    const end = await filler.fill()
    this.#fillEnd = end
    if (end === 'too slow') {
      this.whyUntested = TOO_SLOW
      return
    }
    const { keptBytes, hasKeptAll } = await readAgain(filler, context)
    if (end === 'stopped') return
    if (keptBytes > filler.allowedBytes) {
      throw new Violation(
        'mismatch',
        `the route never waited, and buffered more than ${this.#maxBufferedBytes} bytes for a client that was not reading.\n` +
          `${REMEDY}. If the route has a higher limit, set maxBufferedBytes`,
      )
    }
    if (hasKeptAll) this.whyUntested = TOO_FEW_BYTES
  }

  async #checkUnsubscribe(context: RunContext): Promise<void> {
    // Only a route that waits can wait forever.
    if (this.#fillEnd && this.#fillEnd !== 'stopped') return
    const filler = await BufferFiller.start(context, this.#maxBufferedBytes)
    const end = await filler.fill()
    if (end === 'too slow') this.whyUntested = TOO_SLOW
    if (end === 'too few bytes') this.whyUntested = TOO_FEW_BYTES
    if (end !== 'stopped') return
    await filler.run.take({ kind: 'disconnect' })
    const patienceMs = Math.max(filler.quietMs, context.trial.startWaiting()())
    if (await filler.isAbandoned(patienceMs)) {
      throw new Violation(
        'mismatch',
        'the client has left, but the route is still waiting for it, and its subscription is open and unread.\n' +
          "Neither 'drain' nor pull follows a disconnect, so unsubscribe at the response's 'close', or in the stream's cancel",
      )
    }
  }
}

/** Reads the stalled response, and measures what the route had kept for it. */
async function readAgain(
  filler: BufferFiller,
  { trial }: RunContext,
): Promise<{ keptBytes: number; hasKeptAll: boolean }> {
  const { run } = filler
  const { earliestAvailableId } = run.bus
  const { explain } = trial
  trial.explain = (error) => explain(withCause(error))
  let keptBytes = 0
  let count = 0
  run.onEvent = ({ id }, block) => {
    count++
    if (id < earliestAvailableId) keptBytes += bytesOf(block)
  }
  trial.step('read again')
  await run.readUntilQuiet(Math.min(filler.quietMs, trial.startWaiting()()))
  // One more event exposes a gap at the end. A route that has events left must continue without it.
  if (!filler.isRouteBehind) await filler.publishForClient()
  // Without a reconnect: a route with a low limit may rightly disconnect the client again during the replay.
  await run.readResponse()
  return { keptBytes, hasKeptAll: count >= filler.unreadCount }
}

function withCause(error: unknown): unknown {
  if (!(error instanceof Violation && CAUSES[error.code])) return error
  return new Violation(error.code, `${CAUSES[error.code]}\n${error.message}`)
}
