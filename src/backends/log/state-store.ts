/* The stored states of one bus, and the events that lead from a stored state to the end of the log. */

import type { StateLog } from '../../core/bus-hooks.ts'
import type { BusEvent } from '../../core/event.ts'
import type { PlacedSnapshot } from '../../extensions/snapshot/snapshot.ts'
import type { RemoteStateKeeper } from '../../extensions/snapshot/state-keeper.ts'
import { MAX_STATE_DEPTH, toJson } from '../../util/json-depth.ts'
import { invalidLog } from './errors.ts'
import { type CheckedLogOptions, maxEntriesOf } from './options.ts'
import type { PublishQueue } from './publish-queue.ts'
import { readPage } from './read-page.ts'
import { retryRead } from './retry-read.ts'
import type { SharedLog } from './shared-log.ts'
import type { LogTail } from './tail.ts'
import { settlesInTime } from './timeout.ts'

export class StateStore implements StateLog {
  readonly maxEntries: number
  readonly maxBytes: number
  readonly #tail: LogTail
  readonly #queue: PublishQueue
  readonly #bus: Pick<RemoteStateKeeper, 'stayOpenFor'>
  /** The requests that starting projections wait for. */
  readonly #reads = new Set<Promise<unknown>>()
  readonly #finishers = new Set<(isReachable: boolean) => void>()

  constructor(
    tail: LogTail,
    queue: PublishQueue,
    { ringSize, maxRingBytes }: CheckedLogOptions,
    bus: Pick<RemoteStateKeeper, 'stayOpenFor'>,
  ) {
    this.maxEntries = maxEntriesOf(ringSize)
    this.maxBytes = maxRingBytes
    this.#tail = tail
    this.#queue = queue
    this.#bus = bus
  }

  get isPublishing(): boolean {
    return this.#queue.size > 0
  }

  async load(name: string): Promise<PlacedSnapshot | null> {
    const log = this.#log()
    const state = await this.#track(this.#tail.backend.confirm('loadState', () => log.loadState(name)))
    return state ? { data: JSON.parse(state.json), lastEventId: state.lastEventId, epoch: state.epoch } : null
  }

  save(name: string, snapshot: PlacedSnapshot): Promise<number> {
    const saving = this.#save(name, snapshot)
    this.#bus.stayOpenFor(saving.then(() => {}))
    return saving
  }

  catchUp(signal: AbortSignal): Promise<void> {
    return this.#track(retryRead(this.#tail, () => this.#tail.catchUp(signal), signal))
  }

  read(afterId: number, toId: number, signal: AbortSignal): Promise<readonly BusEvent[]> {
    return this.#track(retryRead(this.#tail, () => this.#read(afterId, toId, signal), signal))
  }

  beforeRelease(finish: (isReachable: boolean) => void): () => void {
    this.#finishers.add(finish)
    return () => void this.#finishers.delete(finish)
  }

  /** The pending publishes of a closed bus have settled. Waits for the projections that are reading, and then ends all. */
  async release(isReachable: boolean): Promise<void> {
    while (isReachable && this.#finishers.size > 0) {
      // One request leads to the next.
      await this.#tail.nextTurn()
      if (this.#reads.size === 0) break
      isReachable = await settlesInTime(this.#tail.backend.timeoutMs, Promise.allSettled(this.#reads))
    }
    for (const finish of this.#finishers) finish(isReachable)
  }

  #log(): Required<Pick<SharedLog, 'loadState' | 'saveState'>> {
    const { log } = this.#tail.backend
    if (log.loadState && log.saveState) return log as Required<SharedLog>
    throw invalidLog('storeAs requires a log with loadState and saveState')
  }

  async #save(name: string, { data, lastEventId, epoch }: PlacedSnapshot): Promise<number> {
    const log = this.#log()
    const state = { json: toJson(data, MAX_STATE_DEPTH), lastEventId, epoch }
    const { backend, window } = this.#tail
    const { position } = window
    await backend.confirm('saveState', () => log.saveState(name, state, position))
    return state.json.length
  }

  /** Not from the window in memory, which may have events that another process has trimmed. */
  async #read(afterId: number, toId: number, signal: AbortSignal): Promise<readonly BusEvent[]> {
    const tail = this.#tail
    const { backend, window } = tail
    const { events } = await readPage(backend, window, afterId, toId)
    const isNext = events[0]?.id === afterId + 1
    // A backend may return expired events until it has deleted them. And a replaced log must not pass for an evicted event.
    if (!isNext || tail.expiry?.isDue) await tail.sync(signal)
    // Without `maxAgeMs`, what was read was retained at that time, even if a burst has evicted it since.
    const mayBeExpired = tail.expiry !== undefined && tail.trimmedIdOf(window.epoch) > afterId
    return isNext && !mayBeExpired ? events : []
  }

  #track<T>(read: Promise<T>): Promise<T> {
    this.#reads.add(read)
    return read.finally(() => this.#reads.delete(read))
  }
}
