/*
 * The transactions of one connection. The writes of a turn share one. While another process has the lock, or the user has a transaction
 * open on the connection, requests are tried again by a timer. Methods throw or reject with `SqliteBusError`.
 */

import { afterTurn } from '../../../util/after-turn.ts'
import { runSoon } from '../../../util/run-soon.ts'
import { after, now, sleep } from '../../../util/timer.ts'
import { errorOf, type SqliteBusError } from '../errors.ts'
import type { Tables } from '../tables/tables.ts'
import type { CrashDetection } from './crash-detection.ts'
import { block } from './machine.ts'
import type { UserTransaction } from './user-transaction.ts'

/** A request then fails with `file_in_use`, so that its bus can report the cause, and try again. */
const LOCK_WAIT_MS = 2000

interface Write {
  readonly work: () => unknown
  readonly isErasing: boolean
  readonly queuedAt: number
  resolve(result: unknown): void
  reject(error: unknown): void
}

interface OpenFile {
  readonly name: string
  readonly tables: Tables
  readonly crashDetection: CrashDetection
  readonly userTransaction: UserTransaction
  /** Throws if the file is closed, or is no longer the one at its path. */
  checkUsable(): void
  onCommit(): void
}

export class Transactions {
  /** Whether every commit waits for the disk. */
  syncsCommits = true
  readonly #file: OpenFile
  #writes: Write[] = []
  #effects: (() => void)[] = []
  #isScheduled = false
  #cancelRetry: (() => void) | undefined
  /** The last time that blocking for so long was in vain. */
  #vainWait = { ms: 0, at: -Infinity }

  constructor(file: OpenFile) {
    this.#file = file
  }

  get isDrained(): boolean {
    return this.#writes.length === 0
  }

  async read<T>(work: () => T): Promise<T> {
    for (const startedAt = now(); ; await sleep(retryDelay(startedAt))) {
      try {
        // An ORM may be between its `BEGIN` and its first write, which after a read of ours could not wait for the lock.
        if (this.#file.tables.connection.isBusy) await new Promise<void>(afterTurn)
        return this.readNow(work)
      } catch (error) {
        if (!mayWait(error, startedAt)) throw error
      }
    }
  }

  readNow<T>(work: () => T): T {
    this.#file.userTransaction.check()
    return this.#attempt(() => this.#file.tables.connection.read(work))
  }

  /** `work` may run more than once. `isErasing` is for a deletion that must be final. */
  write<T>(work: () => T, isErasing = false): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#writes.push({ work, isErasing, queuedAt: now(), resolve, reject } as Write)
      if (!this.#isScheduled) runSoon(() => this.commit())
      this.#isScheduled = true
    })
  }

  #writeNow<T>(work: () => T, isErasing = false): T {
    const { tables, crashDetection } = this.#file
    const isSynced = isErasing || this.syncsCommits || !crashDetection.isUnsynced
    const write = (): T | typeof AGAIN =>
      tables.connection.write(isSynced, () => {
        crashDetection.verify()
        if (!this.syncsCommits && !crashDetection.isUnsynced) {
          // Another process has closed the file. Raising its flag again must wait for the disk.
          if (!isSynced) return AGAIN
          crashDetection.writeState(false)
        }
        const result = work()
        tables.noteChanges()
        return result
      })
    const result = this.committing(() => (isErasing ? tables.connection.erasing(write) : write()))
    return result === AGAIN ? this.#writeNow(work) : result
  }

  /** As part of the user's transaction, which may be rolled back. So the effects are dropped. */
  writeInside<T>(work: () => T): T {
    const { tables, crashDetection } = this.#file
    try {
      return this.#attempt(() =>
        tables.connection.join(() => {
          crashDetection.verify()
          return work()
        }),
      )
    } finally {
      this.#effects = []
      tables.forget()
    }
  }

  /** Runs a transaction, and then the effects that it has added. */
  committing<T>(transaction: () => T): T {
    const { tables } = this.#file
    let result: T
    try {
      result = this.#attempt(transaction)
    } catch (error) {
      this.#effects = []
      tables.forget()
      if (!isLock(error)) tables.rollbacks++
      throw error
    }
    this.#file.userTransaction.stagedAfter.clear()
    for (const effect of this.#effects.splice(0)) effect()
    this.#file.onCommit()
    return result
  }

  /** Call it in a write. `effect` runs if that commits, and must neither throw nor run code of the user. */
  afterCommit(effect: () => void): void {
    this.#effects.push(effect)
  }

  /** Commits the queue now, unless the file stays locked for `maxMs`. Never throws. */
  commit(maxMs = 0): void {
    this.#isScheduled = false
    this.#cancelRetry?.()
    this.#cancelRetry = undefined
    const writes = this.#writes
    this.#writes = []
    if (writes.length > 0) this.#commit(writes, maxMs)
    const [oldest] = this.#writes
    if (oldest) this.#cancelRetry = after(retryDelay(oldest.queuedAt), () => this.commit(), 'awaited')
  }

  /** Like `commit`, but only for writes that have met a lock. */
  retry(): void {
    if (this.#cancelRetry) this.commit()
  }

  /** Repeats a request for up to `maxMs` while another process has the lock, and blocks this one meanwhile. */
  blocking<T>(maxMs: number, request: () => T): T {
    const startedAt = now()
    for (let tries = 0; ; tries++) {
      try {
        return this.#attempt(request)
      } catch (error) {
        // The clock may be a fake one.
        if (!isForeignLock(error) || Math.max(tries, now() - startedAt) >= maxMs) throw error
        block(1)
      }
    }
  }

  /** Like `blocking` for a write ahead of the queue. Many rooms may open or close during one long lock, so it does not block again at once. */
  writeWithin<T>(maxMs: number, work: () => T, isErasing = false): T {
    const { ms, at } = this.#vainWait
    if (maxMs === 0 || (maxMs <= ms && now() - at < LOCK_WAIT_MS)) return this.#writeNow(work, isErasing)
    try {
      return this.blocking(maxMs, () => this.#writeNow(work, isErasing))
    } catch (error) {
      if (isForeignLock(error)) this.#vainWait = { ms: maxMs, at: now() }
      throw error
    }
  }

  #commit(writes: readonly Write[], maxMs: number): void {
    try {
      const isErasing = writes.some((write) => write.isErasing)
      const results = this.writeWithin(maxMs, () => writes.map(({ work }) => work()), isErasing)
      for (const [at, { resolve }] of writes.entries()) resolve(results[at])
    } catch (error) {
      for (const write of writes) {
        if (mayWait(error, write.queuedAt)) this.#writes.push(write)
        // Only one of them may be at fault.
        else if (writes.length > 1 && !isLock(error)) this.#commit([write], maxMs)
        else write.reject(error)
      }
    }
  }

  #attempt<T>(request: () => T): T {
    try {
      this.#file.checkUsable()
      return request()
    } catch (error) {
      throw errorOf(error, this.#file.name)
    }
  }
}

const AGAIN: unique symbol = /* @__PURE__ */ Symbol('again')

/** Most locks are held for microseconds, so the first retries are quick. */
function retryDelay(startedAt: number): number {
  return Math.min(1 + Math.floor((now() - startedAt) / 20), 20)
}

function isLock(error: unknown): boolean {
  return (error as SqliteBusError).code === 'file_in_use'
}

/** Only such a lock can end while this thread blocks. */
function isForeignLock(error: unknown): boolean {
  return isLock(error) && (error as SqliteBusError).cause !== undefined
}

function mayWait(error: unknown, startedAt: number): boolean {
  return isLock(error) && now() - startedAt < LOCK_WAIT_MS
}
