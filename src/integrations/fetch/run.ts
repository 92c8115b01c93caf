/*
 * One run of a handler, as one process sees it: what its log says, and the last bytes of the answer.
 *
 * The log is a bus, in memory or shared by several processes. Its events, in the order in which a run has them:
 *
 *     cancel    a stop that has overtaken its request; it ends the run if its sender has access to that
 *     claim     a process wants to run the handler; the first one does
 *     released  there is no answer to keep, so that claim is void, and the next one counts
 *     head      status and headers of the answer
 *     bytes     a piece of the body as base64, and its offset; only where processes share the log
 *     repeat    the claim and the head again, and often all kept bytes after it, for processes that join when the log has
 *               dropped its first events
 *     taken     how far the readers in a process are that does not run the handler; no offset: they have left
 *     stop      asks the process of the handler to store its last bytes and the end
 *     end       complete with the length of the body, or why not; the first one counts, and nothing after it does
 */

import type { BusLike } from '../../core/api/bus-like.ts'
import type { BusEvent, Frame, StateResyncRequired } from '../../core/api/event.ts'
import { Changes } from '../../util/changes.ts'
import { after, settlesWithin } from '../../util/timer.ts'
import { type Identity, mayAccess } from './access.ts'
import { fromBase64 } from './base64.ts'
import { RecentBytes } from './recent-bytes.ts'
import { RunLog } from './run-log.ts'
import type { RunErrorCode } from './wire.ts'

/** Bytes that a run with a response costs beside its body: 5,900 were measured for a finished one. */
export const RUN_COST = 8192
/** How long readers in this process wait for a shared log that makes no progress. */
export const LOG_STALL_MS = 1000
/** How often, and at what interval, the last events of a run are retried. */
export const LOG_RETRIES = 60
export const LOG_RETRY_MS = 1000
const MAX_CANCELS = 8

/** Runs stored by earlier releases lack the optional members. `route`, `body` and `name` are digests. */
export interface Claim extends Identity {
  /** The process that runs the handler. */
  readonly processId: string
  /** The run id that clients see. */
  readonly token: string
  readonly route?: string
  readonly body?: string
  readonly name?: string | undefined
  /** The process responds to `stop`. */
  readonly handlesStop?: boolean
}

export interface Head {
  readonly status: number
  readonly statusText: string
  readonly headers: readonly (readonly [string, string])[]
}

export type RunEnd = 'complete' | RunErrorCode

/** A reader of the answer, and how far it is. */
export interface RunReader {
  offset: number
  /** The run has more bytes, or has ended. Called within the publish that brings them; must not throw. */
  onNews?(): void
}

/** Copies the response into a shared log, in the process of the handler. */
export interface RunWriter {
  /** Bytes from this offset on must not be trimmed, since the log still needs them. */
  readonly pinnedFrom: number
  /** Stores the bytes that wait for a batch. */
  flush(): void
  /** Like `flush`, when the end is published next. */
  flushLast(): void
  /** The backend has lost events of the log. */
  onLogReset(): void
}

interface RunOptions {
  /** The name of this process in the log. */
  readonly processId: string
  /** Other processes read the log. */
  readonly isShared: boolean
  /** Bytes of the body that the handler may be ahead of its readers. */
  readonly maxBytes: number
  /** Hears how the memory of the run grows and shrinks. */
  onCost(difference: number): void
}

export class Run {
  readonly id: string
  readonly log: RunLog
  claim: Claim | undefined
  head: Head | undefined
  /** The senders of stops that arrived before any claim. */
  cancels: readonly Identity[] = []
  end: RunEnd | undefined
  /** The last bytes of the body. */
  readonly recent = new RecentBytes()
  /** The log has been read up to where it stood when it was opened. */
  isReady = false
  isClosed = false
  readonly readers = new Set<RunReader>()
  /** The log said something new. */
  readonly news = new Changes()
  /** A reader took bytes, came or left. */
  readonly moves = new Changes()
  #cookies: readonly string[] = []
  #aborts: (() => void)[] = []
  #writer: RunWriter | undefined
  #uses = 0
  /** False if the log had dropped its first events, until it repeats them. */
  #isWhole: boolean | undefined
  readonly #options: RunOptions
  /** The readers in other processes, one for each process. They are among `readers`, too. */
  readonly #remoteReaders = new Map<string, RunReader>()
  /** The offset of the last reader when it left. */
  #lastTaken = 0
  /** The offset of the slowest reader here, as the other processes know it. */
  #reportedTaken: number | undefined
  #cost = 0
  #lastEventId = 0

  constructor(id: string, bus: BusLike, options: RunOptions) {
    this.id = id
    this.#options = options
    const isOver = () => this.end !== undefined && this.isReady && this.#uses === 0
    this.log = new RunLog(bus, () => this.#read(), isOver)
    this.isReady = this.log.wasEmpty
    this.#read()
  }

  /** Other processes read the log, so the body has to be in it. */
  get isShared(): boolean {
    return this.#options.isShared
  }

  /** The handler runs in another process, or nowhere yet. */
  get isRemote(): boolean {
    return this.claim?.processId !== this.#options.processId
  }

  get hasRemoteReaders(): boolean {
    return this.#remoteReaders.size > 0
  }

  /** Length of the body so far. */
  get written(): number {
    return this.recent.end
  }

  /** The slowest reader's offset. Without a reader, where the last one was. */
  get taken(): number {
    if (this.readers.size === 0) return this.#lastTaken
    let taken = Infinity
    for (const { offset } of this.readers) taken = Math.min(taken, offset)
    return taken
  }

  /** The `Set-Cookie` headers for the starter. They are never stored in the log. */
  get cookies(): readonly string[] {
    return this.#cookies
  }

  /** A request, a reader or the writer in this process needs the run. Returns true for the first one. */
  beginUse(): boolean {
    return this.#uses++ === 0
  }

  /** Returns true if that was the last use. */
  endUse(): boolean {
    return --this.#uses === 0
  }

  /** Settles when the condition holds; it is looked at whenever the log says something. */
  async until(condition: () => unknown): Promise<void> {
    while (!condition()) await this.news.next()
  }

  /** Resolves with true if this claim is the first. */
  async tryClaim(claim: Claim): Promise<boolean> {
    try {
      const { id } = await this.log.publish('claim', claim)
      await this.until(() => this.#lastEventId >= id || this.end)
      return this.claim?.token === claim.token
    } catch (error) {
      // The log may have stored the claim nevertheless. Later requests would wait for a handler that never runs.
      void this.release(claim)
      throw error
    }
  }

  /** Frees the key. Resolves when the next request would find it free, or when the log has stalled. */
  async release({ token }: Claim): Promise<void> {
    void this.#announce('released', { token })
    await settlesWithin(
      LOG_STALL_MS,
      this.until(() => this.claim?.token !== token || this.end),
    )
  }

  /** Resolves with true when the present claim has a response or has ended, and with false if it is released. */
  async responds(): Promise<boolean> {
    const { claim } = this
    await this.until(() => this.head || this.end || this.claim !== claim)
    return this.claim === claim
  }

  isCancelledFor(starter: Identity): boolean {
    return this.cancels.some((sender) => mayAccess(starter, sender))
  }

  /** Rejects if the handler runs in another process, and the log is unavailable. */
  async stop(): Promise<void> {
    if (this.end) return
    if (!this.isRemote) return this.finish('run_stopped')
    if (this.claim?.handlesStop) {
      await this.log.publish('stop', {})
      const ended = this.until(() => this.end)
      if (await settlesWithin(LOG_STALL_MS, ended)) return
    }
    await this.log.publish('end', { how: 'run_stopped' })
  }

  /** Ends a run whose handler is in this process. If the log is unavailable, other processes learn of it later. */
  async finish(how: RunEnd): Promise<void> {
    this.#writer?.flushLast()
    const end = { how, writer: this.#options.processId, length: this.written }
    if (this.isShared) await settlesWithin(LOG_STALL_MS, this.#announce('end', end))
    this.endWith(how)
  }

  /** Aborts work that the run depends on, such as its handler, if the run ends first. Call the result when that work is done. */
  abortOnEnd(abort: () => void): () => void {
    this.#aborts.push(abort)
    return () => {
      this.#aborts = this.#aborts.filter((other) => other !== abort)
    }
  }

  /** The handler in this process has returned its response. */
  beginResponse(head: Head, cookies: readonly string[]): void {
    this.#cookies = cookies
    this.#setHead(head)
  }

  /** Starts to copy the response into the shared log. */
  shareThrough(writer: RunWriter): void {
    this.#writer = writer
    writer.flush()
  }

  /** Stores the bytes that wait for a batch. */
  flushLog(): void {
    this.#writer?.flush()
  }

  /** Adds bytes that belong at an offset of the body, and gives them to the readers here. */
  append(at: number, bytes: Uint8Array<ArrayBuffer>): void {
    if (this.end) return
    this.recent.append(at, bytes)
    // Bytes that were given to a socket may not have arrived, so half a window is kept behind the readers.
    const isNeeded = this.readers.size > 0 || !this.isRemote
    this.trim(Math.max(this.#options.maxBytes * 1.5, isNeeded ? this.written - this.taken + 1 : 0))
    this.#tell()
  }

  join(reader: RunReader): void {
    this.readers.add(reader)
    this.moved()
  }

  leave(reader: RunReader): void {
    if (!this.readers.delete(reader)) return
    if (this.readers.size === 0) this.#lastTaken = Math.max(this.#lastTaken, reader.offset)
    this.moved()
  }

  /** A reader came, left or took bytes. */
  moved(): void {
    this.moves.tell()
    if (this.claim && this.isRemote && !this.end) this.#reportTaken()
  }

  /** Forgets the readers in other processes, which may have died. Those that are there report again. */
  forgetRemoteReaders(): void {
    for (const reader of this.#remoteReaders.values()) this.leave(reader)
    this.#remoteReaders.clear()
  }

  /** Drops the oldest bytes, but keeps the last `minBytes`. */
  trim(minBytes: number): void {
    this.recent.trim(Math.max(minBytes, this.written - (this.#writer?.pinnedFrom ?? Infinity)))
    this.#countCost()
  }

  /** The run is over for this process. Only the first call counts. */
  endWith(how: RunEnd): void {
    if (this.end) return
    this.end = how
    // Removed, since they hold the request and its body.
    for (const abort of this.#aborts.splice(0)) abort()
    this.log.closeIfDone()
    this.#tell()
    this.moves.tell()
  }

  /** Lets go of the log and the bytes. Whoever still reads is told that they are gone. */
  close(): void {
    this.isClosed = true
    this.endWith('bytes_gone')
    this.log.close()
    this.recent.clear()
    this.#countCost()
    this.#tell()
    this.moves.tell()
  }

  /** Publishes an event that other requests wait for. Resolves after the first attempt, and retries in the background. */
  async #announce(type: 'end' | 'released', data: object, retries = LOG_RETRIES): Promise<void> {
    const release = this.log.hold()
    try {
      await this.log.publish(type, data)
    } catch {
      if (retries > 0) {
        after(LOG_RETRY_MS, () => void this.#announce(type, data, retries - 1).then(release))
        return
      }
      this.endWith('run_failed')
    }
    release()
  }

  #read(): void {
    for (;;) {
      const frame = this.log.next()
      if (!frame) break
      this.#apply(frame)
    }
    if (this.log.hasEnded) {
      this.isReady = true
      if (this.isRemote) this.endWith('writer_lost')
    }
    this.#tell()
  }

  #setHead(head: Head | undefined): void {
    this.head ??= head
    this.#countCost()
    this.#tell()
  }

  #tell(): void {
    this.news.tell()
    for (const reader of this.readers) reader.onNews?.()
  }

  #apply(frame: Frame): void {
    if (frame.type === 'replay_complete') {
      this.isReady = true
      if (this.#isWhole === false) this.endWith('bytes_gone')
    }
    if (
      frame.type === 'state_resync_required' &&
      (frame as StateResyncRequired).data.reason === 'epoch_reset'
    ) {
      this.#writer?.onLogReset()
    }
    if (frame.id === undefined) return
    const { id, type, data } = frame as BusEvent<string, never>
    this.#lastEventId = id
    this.#isWhole ??= id === 1
    if (type === 'repeat') this.#isWhole = true
    if (this.end || !this.#isWhole) return
    // If the backend loses a log, a retry can claim the key again while the first handler still writes.
    const { writer } = data as { writer?: string }
    if (writer && this.claim && writer !== this.claim.processId) return
    if (type === 'bytes') this.#appendStored(data)
    else if (type === 'taken') this.#moveRemoteReader(data)
    else if (type === 'head') this.#setHead(data)
    else if (type === 'repeat') {
      const { claim, head } = data as Pick<Run, 'claim' | 'head'>
      this.claim ??= claim
      this.#setHead(head)
    } else if (type === 'released') {
      if (this.claim?.token === (data as Claim).token) this.claim = undefined
    } else if (type === 'stop') {
      if (!this.isRemote && this.isReady) void this.finish('run_stopped')
    } else if (type === 'end') {
      // Earlier releases stored no length.
      const { how, length = this.written } = data as { how: RunEnd; length?: number }
      // The backend has lost the last bytes.
      if (how === 'complete' && length !== this.written) this.endWith('bytes_gone')
      // Other processes take this one for dead while it cannot reach the log. Only its own verdict names the writer.
      else if (how !== 'writer_lost' || this.isRemote || writer) this.endWith(how)
    } else {
      if (type === 'claim') this.claim ??= data
      if (type === 'cancel') this.cancels = [...this.cancels, data].slice(-MAX_CANCELS)
      if (this.claim && this.isCancelledFor(this.claim)) this.endWith('run_stopped')
    }
  }

  #appendStored({ at, bytes }: { at: number; bytes: string }): void {
    // The process of the handler had these bytes before the log did.
    if (!this.claim || (!this.isRemote && this.isReady)) return
    // Bytes after a `repeat` are already here, unless this process has just joined.
    const fresh = fromBase64(bytes).subarray(Math.max(0, this.written - at))
    if (fresh.length > 0) this.append(Math.max(at, this.written), fresh)
  }

  #moveRemoteReader({ processId, at }: { processId: string; at?: number }): void {
    if (this.isRemote) return
    const reader = this.#remoteReaders.get(processId) ?? { offset: at ?? 0 }
    if (at === undefined) {
      this.#remoteReaders.delete(processId)
      this.leave(reader)
    } else {
      reader.offset = at
      this.#remoteReaders.set(processId, reader)
      this.join(reader)
      this.flushLog()
    }
  }

  /** Tells the process that runs the handler how far the readers here are, each time that they took a quarter of a window. */
  #reportTaken(): void {
    const at = this.readers.size > 0 ? this.taken : undefined
    const reported = this.#reportedTaken
    if (at === reported) return
    if (at !== undefined && reported !== undefined && Math.abs(at - reported) < this.#options.maxBytes / 4)
      return
    this.#reportedTaken = at
    this.log.publish('taken', { processId: this.#options.processId, at }).catch(() => {})
  }

  #countCost(): void {
    const cost = this.recent.size + (this.head && !this.isClosed ? RUN_COST : 0)
    const difference = cost - this.#cost
    this.#cost = cost
    if (difference !== 0) this.#options.onCost(difference)
  }
}
