/* One bus as a member of its file: how it opens and leaves its log, and what it does meanwhile that no caller asks for. */

import { HANDLER_PREFIX } from '../../bus-internals/states.ts'
import { createError } from '../../util/errors.ts'
import { quoted } from '../../util/print-unhandled.ts'
import { after } from '../../util/timer.ts'
import { inBackground } from '../log/driver-kit/background.ts'
import { Renewals } from '../log/driver-kit/ttl.ts'
import type { DriverBounds } from '../log/requests/gateway.ts'
import type { LogEntry, LogFollower } from '../log/shared-log.ts'
import { classify, type SqliteBusError } from './errors.ts'
import { BLOCKING_MS, BRIEF_MS, type EventFile } from './file/event-file.ts'
import { type Member, topicOf } from './file/members.ts'
import type { Transactions } from './file/transactions.ts'
import type { CheckedSqliteOptions } from './options.ts'
import { StoredLog } from './stored-log.ts'
import type { Log } from './tables/tables.ts'

const RETRY_MS = 1000
/** How long expired events may wait for a projection before that is reported. */
const HELD_WARNING_MS = 60_000

export class Membership implements Member {
  readonly logKey: string
  readonly topic: string
  readonly hasMaxAge: boolean
  readonly log: StoredLog
  follower!: LogFollower
  isWriter: boolean
  projections: readonly string[] = []
  onExit = (): void => {}
  onWarning = (_warning: Error): void => {}
  readonly #options: CheckedSqliteOptions
  readonly #file: EventFile
  readonly #transactions: Transactions
  readonly #renewals: Renewals
  #hasOpened = false
  #isIdle = true
  #hasHandler = false
  #cancelKeepAlive: (() => void) | undefined
  #cancelRetry: (() => void) | undefined
  #cancelWarning: (() => void) | undefined

  constructor(options: CheckedSqliteOptions, file: EventFile) {
    this.logKey = options.key
    this.topic = topicOf(options.key)
    this.hasMaxAge = options.maxAgeMs < Infinity
    this.isWriter = !options.readOnly
    this.#options = options
    this.#file = file
    this.#transactions = file.transactions
    this.log = new StoredLog(options, file, this)
    this.#renewals = new Renewals(options.ttlMs, async () => this.maintain())
  }

  join(follower: LogFollower): void {
    this.follower = follower
    this.#file.members.add(this)
  }

  /** The first sync, and the last `count` entries of an ended log. `missingEpoch` is for a read-only bus that finds no log. */
  open(count: number, missingEpoch: string): { bounds: DriverBounds; entries: readonly LogEntry[] } {
    const file = this.#file
    const { readOnly, durability } = this.#options
    const stored = this.log
    const opened = (log: Log) => ({
      bounds: this.boundsOf(log),
      entries: log.ended ? [...stored.pages(log, log.lastId - count, log.lastId)].flat() : [],
    })
    if (!readOnly) file.beginWriting(durability === 'machine')
    const notes = file.crashDetection.lastEvent?.read()
    const read = () => {
      const log = stored.find()
      // A write finds out whether a backup was restored, or the user's transaction only has an older snapshot.
      if (log)
        return {
          ...opened(log),
          isStored: readOnly || (stored.settings.areStored(log) && !file.crashDetection.mayBeRestored(notes)),
        }
      const epoch = readOnly ? missingEpoch : file.tables.nextEpoch(this.logKey)
      return { bounds: emptyBounds(epoch), entries: [], epoch, isStored: false }
    }
    const found = this.#transactions.blocking(BLOCKING_MS, () => this.#transactions.readNow(read))
    this.#hasOpened = true
    if (found.isStored) stored.isOpening = false
    if (!readOnly) this.#renewals.start()
    if (found.isStored || readOnly) return found
    try {
      return this.#transactions.writeWithin(BRIEF_MS, () => opened(stored.ensure()))
    } catch (error) {
      // A lock or a full disk must not prevent reading.
      this.#hasOpened = classify(error) !== 'fatal' && (error as SqliteBusError).code !== 'file_read_only'
      if (!this.#hasOpened) throw error
      stored.promisedEpoch = found.epoch
      this.maintain()
      return found
    }
  }

  setIdle(isIdle: boolean): void {
    this.#isIdle = isIdle
    this.#updateKeepAlive()
  }

  setStateNames(names: readonly string[]): void {
    this.projections = this.#options.readOnly ? [] : names.filter((name) => !name.startsWith(HANDLER_PREFIX))
    this.#hasHandler = names.length > this.projections.length
    this.#updateKeepAlive()
    if (this.projections.length > 0 && this.#needsWrite((log) => this.log.isUnsaved(log, this.projections)))
      this.maintain()
  }

  stopWriting(): void {
    const file = this.#file
    if (!this.isWriter) return
    this.isWriter = false
    void this.#renewals.stop()
    this.#cancelRetry?.()
    file.members.onWriterClose()
    file.userTransaction.check()
    // The `ttlMs` of the last bus to close applies.
    if (this.#hasOpened && (this.#options.ttlMs > 0 || this.#needsWrite(({ ttlMs }) => ttlMs > 0))) {
      const storeTtl = (): void => {
        const log = this.log.current()
        if (log) this.log.settings.storeTtl(log)
        this.log.changed()
      }
      // Otherwise the last renewal counts.
      this.#transactions.write(storeTtl).catch(() => {})
    }
    if (file.members.hasWriter) this.#transactions.commit()
    else file.endWriting()
  }

  /** Synchronous, unless this is the file's last bus and a write is waiting for a lock. */
  async leave(): Promise<void> {
    const file = this.#file
    this.stopWriting()
    this.#cancelWarning?.()
    if (file.members.size === 1) {
      // The user's transaction may be awaiting this call.
      if (file.tables.connection.isBusy) return file.userTransaction.afterEnd(this, () => void this.leave())
      if (!this.#transactions.isDrained) await this.#transactions.write(() => {}).catch(() => {})
    }
    file.leave(this)
  }

  /** Spares most writes, which need the lock. True while the bus has yet to store its options, and false if the file cannot be read. */
  #needsWrite(test: (log: Log) => boolean): boolean {
    try {
      return (
        this.log.isOpening ||
        this.#transactions.readNow(() => {
          const log = this.log.find()
          return log !== undefined && test(log)
        })
      )
    } catch {
      return false
    }
  }

  /** Stored handlers and read-only buses wait for other processes. Anything else must let a script end. */
  #updateKeepAlive(): void {
    if (!this.#isIdle && this.#file.isShared && (this.#hasHandler || this.#options.readOnly)) {
      this.#cancelKeepAlive ??= after(Number.MAX_SAFE_INTEGER, () => {}, 'awaited')
    } else {
      this.#cancelKeepAlive?.()
      this.#cancelKeepAlive = undefined
    }
  }

  /** The writes that no caller waits for. */
  maintain(): void {
    const stored = this.log
    const { projections } = this
    if (!this.isWriter) return
    const maintain = (): void => {
      const log = stored.current()
      if (!log) return
      stored.reserve(log, projections)
      if (this.isWriter) stored.settings.renewTtl(log)
      stored.expire(log)
    }
    this.#transactions.write(maintain).catch((error) => {
      this.#cancelRetry?.()
      if (this.isWriter && classify(error) !== 'fatal')
        this.#cancelRetry = after(RETRY_MS, () => this.maintain())
    })
  }

  /** Warns once if the log keeps holding expired events, as it does for a `storeAs` name that is no longer used. */
  boundsOf(log: Log): DriverBounds {
    const bounds = this.log.bounds(log)
    if (bounds.expired && this.isWriter)
      this.#cancelWarning ??= inBackground(() => after(HELD_WARNING_MS, () => void this.#warnOfHeld()))
    return bounds
  }

  async #warnOfHeld(): Promise<void> {
    const read = (): readonly string[] | undefined => {
      const log = this.log.find()
      return log && this.log.bounds(log).expired?.heldFor.filter((name) => !this.projections.includes(name))
    }
    const names = await this.#transactions.read(read).catch(() => undefined)
    if (!names?.length) {
      this.#cancelWarning = undefined
      return
    }
    const message =
      `expired events stay in the file, because the stored state of ${names.slice(0, 10).map(quoted).join(', ')} lacks them. ` +
      'Create that projection, or delete its state with bus.trim(bus.earliestAvailableId - 1, { force: true })'
    this.onWarning(createError('projection_behind', message, { names }))
  }
}

export function emptyBounds(epoch: string): DriverBounds {
  return { epoch, inheritedId: 0, firstId: 1, lastId: 0, ended: false, oldestAgeMs: 0 }
}
