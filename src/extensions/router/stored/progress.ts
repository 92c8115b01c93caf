/* What this replica has done since the ledger was stored. */

import { type Ledger, taskIdOf } from './ledger.ts'

/** No event with `afterId < id <= toId` matches one of the patterns. */
interface Skipped extends Pick<Ledger, 'epoch' | 'patterns'> {
  readonly afterId: number
  readonly toId: number
}

export class Progress {
  /** By task ID. A task stays here until a stored ledger lacks it. */
  readonly #finished = new Set<string>()
  /** The attempts that a write of this replica has listed, or may have, and that never began. */
  #unstarted = new Map<string, number>()
  #skipped: Skipped | undefined

  /** A write with these attempts is being sent. Its reply may get lost. */
  onListing(attempts: ReadonlyMap<string, number>): void {
    for (const [taskId, attempt] of attempts) this.#unstarted.set(taskId, attempt)
  }

  /** That write is stored, so no earlier one can arrive any more. */
  onListed(attempts: ReadonlyMap<string, number>): void {
    this.#unstarted = new Map(attempts)
  }

  onStarted(taskId: string): void {
    this.#unstarted.delete(taskId)
  }

  onFinished(taskId: string): void {
    this.#finished.add(taskId)
  }

  /** The event after `passedIdOf(stored)` needs no task. */
  skipNext(stored: Ledger): void {
    const { epoch, patterns, passedId } = stored
    this.#skipped = { epoch, patterns, afterId: passedId, toId: this.passedIdOf(stored) + 1 }
  }

  /** After a failover, those IDs may stand for other events. The stored ledger is safe, since the log has kept it together with its events. */
  forgetSkipped(): void {
    this.#skipped = undefined
  }

  passedIdOf({ epoch, patterns, passedId }: Ledger): number {
    const skipped = this.#skipped
    const continues = skipped?.epoch === epoch && skipped.patterns === patterns && skipped.afterId <= passedId
    return continues ? Math.max(passedId, skipped.toId) : passedId
  }

  /** `isMine`: this replica has the claim, so the ledger's attempts are those that it has listed. */
  applyTo(stored: Ledger, isMine: boolean): Ledger {
    const open: Record<string, number> = {}
    for (const [key, attempts] of Object.entries(stored.open)) {
      const taskId = taskIdOf(stored, key)
      if (this.#finished.has(taskId)) continue
      open[key] = isMine && this.#unstarted.get(taskId) === attempts ? attempts - 1 : attempts
    }
    return { ...stored, open, passedId: this.passedIdOf(stored) }
  }

  /** Forgets what a ledger that was just read or written no longer needs. */
  prune(stored: Ledger): void {
    const open = new Set(Object.keys(stored.open).map((key) => taskIdOf(stored, key)))
    for (const taskId of this.#finished) if (!open.has(taskId)) this.#finished.delete(taskId)
  }
}
