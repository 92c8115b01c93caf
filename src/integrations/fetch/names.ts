/* Finds runs by the name that `nameOf` gave them. A name lives as long as its run is in progress, so nothing is ever evicted. */

import type { BusLike } from '../../core/bus-like.ts'
import type { OpenLog } from './options.ts'

interface NamedRun {
  readonly id: string
  readonly owner: string
  /** The run id that clients see. */
  readonly token: string
}

/** One request's place on a list. */
export interface Listing {
  /** Starts to open the shared log, so that `add` need not wait for that. */
  prepare(): void
  /** Puts the run on the list until `close`. */
  add(entry: NamedRun): Promise<void>
  close(): void
}

/** How many entries of a shared list are read. */
const RUNS_PER_NAME = 64

export class Names {
  readonly #open: OpenLog | undefined
  /** The runs whose handlers are in this process. */
  readonly #local = new Map<string, Set<NamedRun>>()

  constructor(open: OpenLog | undefined) {
    this.#open = open
  }

  listingOn(list: string): Listing {
    const open = async () => this.#open && openList(this.#open, list)
    const added: NamedRun[] = []
    // A log does not expire while it is open.
    let log: Promise<BusLike | undefined> | undefined
    return {
      prepare() {
        log = open()
        log.catch(() => {})
      },
      add: async (entry) => {
        added.push(entry)
        this.#local.set(list, (this.#local.get(list) ?? new Set()).add(entry))
        // A registry may have closed it for idleness since `prepare`.
        log = log?.then((bus) => (bus?.closed ? open() : bus)) ?? open()
        await (await log)?.publish({ type: 'run', data: entry })
      },
      close: () => {
        const entries = this.#local.get(list)
        for (const entry of added) entries?.delete(entry)
        if (entries?.size === 0) this.#local.delete(list)
        log?.then((bus) => bus && closeList(bus)).catch(() => {})
      },
    }
  }

  /** The runs on a list, the newest first. Some may have ended. */
  async get(list: string): Promise<NamedRun[]> {
    const local = [...(this.#local.get(list) ?? [])].reverse()
    if (!this.#open) return local
    try {
      return [...(await readList(await openList(this.#open, list))), ...local]
    } catch (error) {
      if (local.length === 0) throw error
      return local
    }
  }
}

/** A registry gives the same bus to several requests and routes. The last one closes it. */
const userCounts = /* @__PURE__ */ new WeakMap<BusLike, number>()

async function openList(open: OpenLog, list: string): Promise<BusLike> {
  let log = await open(list)
  if (log.closed) log = await open(list)
  userCounts.set(log, (userCounts.get(log) ?? 0) + 1)
  return log
}

async function closeList(log: BusLike): Promise<void> {
  const count = (userCounts.get(log) as number) - 1
  userCounts.set(log, count)
  if (count === 0) await log.close()
}

async function readList(log: BusLike): Promise<NamedRun[]> {
  const entries: NamedRun[] = []
  try {
    for await (const frame of log.subscribe({ from: { last: RUNS_PER_NAME } })) {
      if (frame.type === 'replay_complete') break
      if (frame.type === 'run') entries.unshift(frame.data as NamedRun)
    }
    return entries
  } finally {
    await closeList(log)
  }
}
