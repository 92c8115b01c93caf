/* `trim` on a shared log: stored states first reach the last event that goes, then the driver deletes. */

import { statesBehind } from '../../../extensions/snapshot/states-behind.ts'
import { createError } from '../../../util/errors.ts'
import { now, sleep } from '../../../util/timer.ts'
import { unsupported } from '../errors.ts'
import type { LogTail } from '../read/tail.ts'
import type { LogBounds } from '../shared-log.ts'

/** Projections of other processes save a second after an event, unless they wait for other saves. */
const STATE_WAIT_MS = 10_000
/** `close()` waits for a trim, and must end well within the usual 10 s of a shutdown. */
const CLOSING_WAIT_MS = 3000
const STATE_POLL_MS = 100

/** The last event that a trim deletes. Once read, it can only move back. */
export class TrimTarget {
  readonly #tail: LogTail
  #epoch: string
  #id: number

  constructor(tail: LogTail, toId: number) {
    this.#tail = tail
    this.#epoch = tail.epoch
    this.#id = toId
  }

  /** A new epoch has other events under the IDs that it did not inherit. */
  lastId(): number {
    const { epoch, head, window } = this.#tail
    const isSameLog = this.#epoch === epoch || this.#id === Infinity
    this.#epoch = epoch
    this.#id = Math.min(this.#id, isSameLog ? head : window.inheritedId)
    return this.#id
  }

  /** Keeps the events from this ID on. */
  spare(id: number): void {
    this.#id = Math.min(this.lastId(), id - 1)
  }
}

/** `saveStates` makes the projections of this bus store their states. */
export async function trimLog(
  tail: LogTail,
  target: TrimTarget,
  force: boolean,
  saveStates: () => Promise<unknown>,
  isClosing: () => boolean,
): Promise<void> {
  const { gateway } = tail
  const { log } = gateway
  if (!log.trim) throw unsupported('trim', 'a log with trim')
  await gateway.retryUntilTimeout('trim', (timeout) => tail.catchUp(timeout))
  const id = target.lastId()
  await gateway.retryUntilTimeout('trim', saveStates)
  if (!force) await awaitStates(tail, id, isClosing)
  await gateway.retryUntilTimeout('trim', async (timeout) => {
    const result = await log.trim?.(tail.epoch, target.lastId())
    await tail.catchUp(timeout)
    if (result === 'epoch') throw createError('backend_unavailable', 'the log has another epoch')
  })
}

async function awaitStates(tail: LogTail, toId: number, isClosing: () => boolean): Promise<void> {
  const { gateway } = tail
  const startedAt = now()
  for (;;) {
    const stored = await gateway.retryUntilTimeout(
      'trim',
      async () => (await gateway.log.listStates?.()) ?? [],
    )
    const { epoch, inheritedId } = tail.bounds as LogBounds
    const states = stored.map((state) =>
      state.epoch === epoch ? state : { ...state, lastEventId: Math.min(state.lastEventId, inheritedId) },
    )
    const error = statesBehind(states, toId, tail.firstHeldId)
    if (!error) return
    if (now() - startedAt >= Math.min(isClosing() ? CLOSING_WAIT_MS : STATE_WAIT_MS, gateway.timeoutMs))
      throw error
    await sleep(STATE_POLL_MS)
  }
}
