/**
 * The runs that this process knows, and the bounds on their memory.
 *
 * A run stays while somebody uses it: a request, a reader, or the handler's answer that is being written. Then it is idle,
 * and goes after `keepMs`, or sooner where others need the room.
 */

import { EventBus } from '../core/bus.ts'
import type { BusLike } from '../core/bus-like.ts'
import { freshEpoch } from '../core/options.ts'
import { after, now } from '../internal/timer.ts'
import { Changes } from './changes.ts'
import { Processes } from './processes.ts'
import { type Claim, Run } from './run.ts'
import { tellEnd } from './writing.ts'

export interface RunsOptions {
  readonly maxBytes: number
  readonly maxTotalBytes: number
  readonly keepMs: number
  readonly open: ((id: string) => BusLike | Promise<BusLike>) | undefined
}

/** Bytes that a run costs beside its body: 5,900 were measured for a finished one. */
const RUN_COST = 8192
/** Bytes that come on top while its handler is writing, for the request, its signal and the stream. */
const WRITER_COST = 8192
/** How far the handler may be ahead of its readers while memory is short. */
const SHORT_WINDOW = 65_536
/** How long the end of the process waits for a shared log that may be away. Other processes notice by themselves that this one is gone. */
const FAREWELL_MS = 1000
/** Keys of dropped runs that are remembered, so that a late repeat does not start a second run. */
const MAX_SPENT = 100_000
/** Names that are remembered without `open`. */
const MAX_NAMES = 10_000
/** How many runs of one name are looked at. They may have different owners. */
const RUNS_PER_NAME = 64

interface NamedRun {
  readonly id: string
  readonly owner: string
  /** The run id that clients see. */
  readonly token: string
}

export class Runs {
  /** The name of this process in the logs. */
  readonly processId = freshEpoch()
  readonly #options: RunsOptions
  readonly #runs = new Map<string, Promise<Run>>()
  readonly #used = new Set<Run>()
  /** Called when the last run in use is released. */
  readonly #quiet = new Changes()
  /** Runs that nobody uses, the oldest first, with the function that cancels their timer. */
  readonly #idle = new Map<Run, () => void>()
  readonly #spent = new Set<string>()
  readonly #names = new Map<string, EventBus>()
  /** Handlers' answers that wait until memory is free. */
  readonly #waiting = new Set<Run>()
  readonly #processes: Processes | undefined
  #totalBytes = 0
  #tokens = 0
  #isDrained = false

  constructor(options: RunsOptions) {
    this.#options = options
    const { open } = options
    if (open) this.#processes = new Processes(this.processId, () => open('processes'))
  }

  /** A run id for clients. It is no secret: to read a run takes its key or its name, and the right owner. */
  newToken(): string {
    return `${this.processId}_${this.#tokens++}`
  }

  /**
   * Calls back with the run of this id, which may have no claim yet, and keeps it until the callback's promise settles.
   * Undefined means that the run was dropped, and must not start again.
   */
  async with<T>(id: string, callback: (run: Run | undefined) => Promise<T> | T): Promise<T> {
    if (this.#spent.has(id)) return callback(undefined)
    let opening = this.#runs.get(id)
    if (!opening) {
      opening = this.#open(id)
      this.#runs.set(id, opening)
    }
    const run = await opening
    // The run was closed while this request waited for it.
    if (run.isClosed) return this.with(id, callback)
    const release = this.use(run)
    try {
      return await callback(run)
    } finally {
      release()
    }
  }

  /** Keeps a run until the returned function is called. */
  use(run: Run): () => void {
    if (run.uses++ === 0) {
      this.#idle.get(run)?.()
      this.#idle.delete(run)
      this.#used.add(run)
      this.#processes?.add(run)
    }
    let isReleased = false
    return () => {
      if (isReleased) return
      isReleased = true
      if (--run.uses === 0) this.#rest(run)
    }
  }

  /** Keeps a run, and counts the memory of its handler, until `write` settles. */
  async whileWriting(run: Run, write: () => Promise<void>): Promise<void> {
    const release = this.use(run)
    this.#grow(WRITER_COST)
    try {
      await write()
    } finally {
      this.#grow(-WRITER_COST)
      release()
    }
  }

  /** Whether memory is short, after idle runs have gone. */
  get isFull(): boolean {
    this.#makeRoom()
    return this.#totalBytes > this.#options.maxTotalBytes
  }

  /** Whether the handler's answer may go on after the byte `written`. */
  hasRoom(run: Run, written: number): boolean {
    return written - run.taken < this.#windowOf(run)
  }

  /** Settles when `hasRoom` is true, or the run has ended. */
  async room(run: Run, written: number): Promise<void> {
    const since = now()
    while (!run.end && !this.hasRoom(run, written)) {
      if (this.isFull) this.#waiting.add(run)
      // Not from now on: it may have been woken to look for free memory.
      const waitedMs = now() - Math.max(since, run.movedAt)
      const cancel = after(Math.max(0, this.#options.keepMs - waitedMs), () => {
        if (run.readers.size > 0) run.forgetRemoteReaders()
        else void tellEnd(run, 'run_stopped')
      })
      await run.moves.next()
      cancel()
      this.#waiting.delete(run)
    }
    // There may be room for more than one.
    this.#wakeNext()
  }

  /**
   * Settles when no run is in use, or after `ms`. Then it ends the answers that handlers here are still writing. Shared logs are
   * closed as soon as nobody uses them, since an open one may keep the process alive.
   */
  async drain(ms: number): Promise<void> {
    let isLate = false
    const cancel = after(
      ms,
      () => {
        isLate = true
        this.#quiet.tell()
      },
      'awaited',
    )
    while (this.#used.size > 0 && !isLate) await this.#quiet.next()
    cancel()
    const written = [...this.#used].filter((run) => run.claim && !run.isRemote && !run.end)
    await settledWithin(FAREWELL_MS, Promise.all(written.map((run) => tellEnd(run, 'writer_lost'))))
    for (const run of written) run.endWith('writer_lost')
    if (!this.#options.open) return
    this.#isDrained = true
    for (const run of this.#idle.keys()) this.#drop(run)
  }

  async stop(run: Run): Promise<void> {
    if (!run.end) await run.publish('end', { how: 'run_stopped' })
  }

  /** Remembers that a run has this name. */
  async name(name: string, { id, claim }: Run): Promise<void> {
    const { owner, token } = claim as Claim
    await this.#withBusOf(name, (bus) =>
      bus.publish({ type: 'run', data: { id, owner, token } satisfies NamedRun }),
    )
  }

  /** The last runs of a name, the newest first. */
  async named(name: string): Promise<NamedRun[]> {
    const runs: NamedRun[] = []
    // Names that were never given must not push out those that were.
    if (!this.#options.open && !this.#names.has(name)) return runs
    await this.#withBusOf(name, async (bus) => {
      for await (const frame of bus.subscribe({ from: { last: RUNS_PER_NAME } })) {
        if (frame.type === 'replay_complete') break
        if (frame.type === 'run') runs.unshift(frame.data as NamedRun)
      }
    })
    return runs
  }

  async #open(id: string): Promise<Run> {
    try {
      // The run keeps its bytes itself, so a log that nobody else reads keeps nothing. Nor does it need an epoch of its own.
      const bus = (await this.#options.open?.(id)) ?? new EventBus({ ringSize: 0, epoch: 'run' })
      const { maxBytes } = this.#options
      const run = new Run(id, bus, {
        processId: this.processId,
        isShared: this.#options.open !== undefined,
        maxBytes,
        onCost: (bytes) => this.#grow(bytes),
      })
      this.#grow(RUN_COST)
      // Not every run comes to the questions about memory that a handler's answer asks: a stop for an unknown key does not.
      this.#makeRoom()
      await run.until(() => run.isReady)
      return run
    } catch (error) {
      this.#runs.delete(id)
      throw error
    }
  }

  /** Drops idle runs, the oldest first, while memory is short. */
  #makeRoom(): void {
    for (const run of this.#idle.keys()) {
      if (this.#totalBytes <= this.#options.maxTotalBytes) return
      this.#drop(run)
    }
  }

  #wakeNext(): void {
    const [next] = this.#waiting
    next?.moves.tell()
  }

  #windowOf(run: Run): number {
    if (!this.isFull) return this.#options.maxBytes
    run.trim(Math.max(SHORT_WINDOW, run.written - run.taken))
    return run.readers.size > 0 ? Math.min(SHORT_WINDOW, this.#options.maxBytes) : 0
  }

  /** Called when the run is no longer in use. */
  #rest(run: Run): void {
    this.#used.delete(run)
    if (this.#used.size === 0) this.#quiet.tell()
    if (run.isClosed) return
    if (this.#isDrained || (!run.claim && !run.end)) this.#drop(run)
    else
      this.#idle.set(
        run,
        after(this.#options.keepMs, () => this.#drop(run)),
      )
    // This run can be dropped now, for one that waits.
    this.#wakeNext()
  }

  #drop(run: Run): void {
    this.#processes?.delete(run)
    this.#idle.get(run)?.()
    this.#idle.delete(run)
    this.#runs.delete(run.id)
    // A shared log still has the run. In memory, nothing else prevents that a late repeat runs the handler again.
    if (run.claim && !this.#options.open) remember(this.#spent, run.id)
    run.close()
    this.#grow(-RUN_COST)
  }

  #grow(difference: number): void {
    this.#totalBytes += difference
    if (difference < 0) this.#wakeNext()
  }

  /** Calls back with the runs of a name. A shared log is closed afterwards, since an open one may keep the process alive. */
  async #withBusOf(name: string, callback: (bus: BusLike) => unknown): Promise<void> {
    const bus = await this.#busOf(name)
    try {
      await callback(bus)
    } finally {
      if (this.#options.open) await bus.close()
    }
  }

  #busOf(name: string): BusLike | Promise<BusLike> {
    const { open } = this.#options
    if (open) return open(name)
    const bus = this.#names.get(name) ?? new EventBus({ ringSize: RUNS_PER_NAME })
    // Moved to the end of the map, so that the name that was not used for longest is dropped first.
    this.#names.delete(name)
    this.#names.set(name, bus)
    if (this.#names.size > MAX_NAMES) this.#names.delete(this.#names.keys().next().value as string)
    return bus
  }
}

/** Settles with the promise, or after `ms`. */
async function settledWithin(ms: number, promise: Promise<unknown>): Promise<void> {
  let cancel = () => {}
  const timeout = new Promise<void>((resolve) => {
    cancel = after(ms, resolve, 'awaited')
  })
  await Promise.race([promise, timeout]).finally(cancel)
}

function remember(ids: Set<string>, id: string): void {
  ids.add(id)
  if (ids.size > MAX_SPENT) ids.delete(ids.values().next().value as string)
}
