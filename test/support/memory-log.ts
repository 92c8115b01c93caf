/** A `SharedLog` in memory, with a server that replies a turn later and can fail, restart and lose data. */

import type {
  LogBatch,
  LogEntry,
  LogFollower,
  LogPosition,
  LogState,
  SharedLog,
} from '../../src/log/index.ts'

interface Stored {
  epoch: string
  inheritedId: number
  lastId: number
  ended: boolean
  entries: LogEntry[]
  states: Map<string, LogState>
}

export interface LogFaults {
  /** What followers are told of an append. Default: its entries. */
  hint?(): 'entries' | 'change' | 'twice' | 'nothing'
  /** Whether a request gets through, is lost on its way, or is applied and its reply lost. */
  request?(): 'delivered' | 'request lost' | 'reply lost'
}

const turn = () => new Promise((resolve) => setImmediate(resolve))
const bytesOf = ({ id, json }: LogEntry) => Buffer.byteLength(`"id":${id},${json}`)

export class MemoryServer {
  stored: Stored | undefined
  #isUp = true
  readonly #followers = new Set<LogFollower>()
  readonly #faults: LogFaults

  constructor(faults: LogFaults = {}) {
    this.#faults = faults
  }

  kill(): void {
    this.#isUp = false
    for (const follower of this.#followers) follower.onUnavailable(new Error('the server is down'))
  }

  up(): void {
    this.#isUp = true
    for (const follower of this.#followers) follower.onAvailable()
  }

  /** The handle of one bus. */
  log(): SharedLog {
    let watcher: LogFollower
    return {
      watch: (follower) => {
        watcher = follower
        this.#followers.add(follower)
        if (this.#isUp) follower.onAvailable()
      },
      close: () => void this.#followers.delete(watcher),
      sync: (seen, freshEpoch, maxBytes) => this.#request(() => this.#sync(seen, freshEpoch, maxBytes)),
      append: (batch) => this.#request(() => this.#append(batch)),
      read: (afterId, toId) =>
        this.#request(() =>
          (this.stored?.entries ?? []).filter(({ id }) => id > afterId && id <= toId).slice(0, 50),
        ),
      end: (epoch) =>
        this.#request(() => {
          if (this.stored?.epoch !== epoch) return 'epoch'
          this.stored.ended = true
          this.#hint([])
          return 'ended'
        }),
      broadcast: (message) =>
        this.#request(() => {
          for (const follower of this.#followers) follower.onBroadcast(message)
        }),
      loadState: (name) => this.#request(() => this.stored?.states.get(name) ?? null),
      saveState: (name, state, seen) =>
        this.#request(() => {
          if (this.stored?.epoch !== state.epoch || this.#hasLost(seen)) return
          const saved = this.stored.states.get(name)
          if (saved?.epoch !== state.epoch || saved.lastEventId <= state.lastEventId)
            this.stored.states.set(name, state)
        }),
    }
  }

  async #request<T>(apply: () => T): Promise<T> {
    await turn()
    const fate = this.#faults.request?.()
    if (!this.#isUp || fate === 'request lost') throw new Error('the request was lost')
    const reply = apply()
    await turn()
    if (!this.#isUp || fate === 'reply lost') throw new Error('the reply was lost')
    return reply
  }

  #sync(seen: LogPosition, freshEpoch: string, maxBytes: number) {
    this.stored ??= {
      epoch: freshEpoch,
      inheritedId: 0,
      lastId: 0,
      ended: false,
      entries: [],
      states: new Map(),
    }
    const { stored } = this
    if (stored.epoch === seen.epoch && this.#hasLost(seen)) {
      stored.epoch = freshEpoch
      stored.inheritedId = stored.lastId
    }
    const { epoch, inheritedId, lastId, ended, entries } = stored
    let firstIdWithinBytes = lastId + 1
    for (let at = entries.length - 1, bytes = 0; at >= 0; at--, firstIdWithinBytes--) {
      bytes += bytesOf(entries[at] as LogEntry)
      if (bytes > maxBytes) break
    }
    const firstId = entries[0]?.id ?? lastId + 1
    return {
      epoch,
      inheritedId,
      firstId,
      firstIdWithinBytes,
      lastId,
      ended,
      lastDedupKey: entries.at(-1)?.dedupKey,
    }
  }

  #hasLost({ lastId, dedupKey }: LogPosition): boolean {
    const stored = this.stored as Stored
    const entry = stored.entries.find(({ id }) => id === lastId)
    return stored.lastId < lastId || (dedupKey !== '' && entry !== undefined && entry.dedupKey !== dedupKey)
  }

  #append({ epoch, dedupKey, afterId, events, maxEntries }: LogBatch) {
    const { stored } = this
    if (stored?.epoch !== epoch) return 'epoch'
    const repeated = stored.entries.find(
      (entry) => entry.id > afterId && entry.dedupKey === `${dedupKey}.${events.length}`,
    )
    if (repeated) return repeated.id
    if (stored.ended) return 'ended'
    const entries = events.map((json, at) => ({
      id: ++stored.lastId,
      epoch,
      json,
      dedupKey: `${dedupKey}.${at + 1}`,
    }))
    stored.entries = [...stored.entries, ...entries].slice(-maxEntries)
    this.#hint(entries)
    return stored.lastId
  }

  #hint(entries: readonly LogEntry[]): void {
    for (const follower of this.#followers) {
      const hint = this.#faults.hint?.() ?? 'entries'
      if (hint === 'nothing') continue
      const send = () =>
        hint === 'change' || entries.length === 0 ? follower.onChange() : follower.onEntries(entries)
      void turn().then(send)
      if (hint === 'twice') void turn().then(turn).then(turn).then(send)
    }
  }
}
