/* The stored states of one bus: those of projections, and the positions of handlers. */

import type { ReadEvents, StateFile, StateText, StoredPosition } from '../../bus-internals/states.ts'
import type { EventRing } from '../../core/retention/ring.ts'
import { createError } from '../../util/errors.ts'
import { now, sleep } from '../../util/timer.ts'
import type { EventFile } from './event-file.ts'
import { firstReadableId } from './holds.ts'
import type { KeptState, LogMember, OpenLog } from './open-log.ts'

/** SQLite does not announce the end of the user's transaction. */
const TRANSACTION_POLL_MS = 10
/** The transaction may be awaiting the handler's `close`. */
const TRANSACTION_WAIT_MS = 2000

export class FileStates implements StateFile {
  readonly kind = 'file'
  readonly #file: EventFile
  readonly #log: OpenLog
  readonly #member: LogMember
  readonly #ring: EventRing

  constructor(file: EventFile, log: OpenLog, member: LogMember, ring: EventRing) {
    this.#file = file
    this.#log = log
    this.#member = member
    this.#ring = ring
  }

  get runId(): string {
    return this.#log.runId
  }

  get firstHeldId(): number {
    return firstReadableId(this.#log)
  }

  inheritedFrom(epoch: string): number {
    return this.#log.earlierEpochs.get(epoch) ?? 0
  }

  keepState(name: string, read: () => StateText | undefined): ReturnType<StateFile['keepState']> {
    const file = this.#file
    const log = this.#log
    const state: KeptState = { name, read, storedId: undefined }
    const stored = file.keepState(log, state)
    const store = () => {
      try {
        file.queue.storeState(state, log)
      } catch {
        // The events after the stored state are still there. It is stored again before they go.
      }
    }
    const forget = () => {
      const wasHeld = (state.storedId ?? 0) + 1 < this.#member.earliestId
      store()
      log.states.delete(state)
      if (wasHeld) file.queue.releaseHeld(log)
    }
    return {
      stored,
      store,
      forget,
      reread: () => file.readState(log, name),
      readOutdated: () => file.readOutdatedState(log, name),
    }
  }

  beforeTrim(save: () => Promise<void>): () => void {
    const { savers } = this.#log
    savers.add(save)
    return () => void savers.delete(save)
  }

  loadPosition(name: string): StoredPosition | null {
    this.#checkOpen()
    return this.#file.readPosition(this.#log, name)
  }

  swapPosition(
    name: string,
    expected: string | null,
    next: StoredPosition,
  ): ReturnType<StateFile['swapPosition']> {
    const swap = (): StoredPosition | null => {
      const stored = this.loadPosition(name)
      if ((stored?.json ?? null) !== expected) return stored
      this.#file.writePosition(this.#log, name, next, stored?.lastEventId ?? 0)
      return next
    }
    this.#checkOpen()
    // A rollback would take the write back.
    return this.#file.isBusy ? this.#transactionEnd().then(swap) : swap()
  }

  eventsFrom(): ReadEvents {
    return async (afterId, toId) => {
      this.#checkOpen()
      if (afterId + 1 >= this.#ring.firstIdInMemory) return this.#ring.slice(afterId, toId)
      if (afterId + 1 < this.firstHeldId) return []
      return this.#file.readAfter(this.#log, afterId).filter(({ id }) => id <= toId)
    }
  }

  async #transactionEnd(): Promise<void> {
    const deadline = now() + TRANSACTION_WAIT_MS
    do {
      if (now() >= deadline) throw createError('backend_unavailable', 'database has a transaction open')
      await sleep(TRANSACTION_POLL_MS)
      this.#checkOpen()
    } while (this.#file.isBusy)
  }

  #checkOpen(): void {
    if (!this.#log.members.has(this.#member)) throw createError('bus_closed', 'the bus was closed')
  }
}
