/* Finds runs by the name that `nameOf` gave them. A name lives as long as its run is in progress, so nothing is ever evicted. */

import type { BusLike } from '../../core/bus-like.ts'
import type { OpenLog } from './options.ts'
import type { Claim, Run } from './run.ts'

interface NamedRun {
  readonly id: string
  readonly owner: string
  /** The run id that clients see. */
  readonly token: string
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

  /** Puts a run on a list until `finished` resolves. */
  async add(list: string, { id, claim }: Run, finished: Promise<void>): Promise<void> {
    const { owner, token } = claim as Claim
    const entry: NamedRun = { id, owner, token }
    const entries = this.#local.get(list) ?? new Set()
    this.#local.set(list, entries.add(entry))
    void finished.then(() => {
      entries.delete(entry)
      if (entries.size === 0) this.#local.delete(list)
    })
    if (!this.#open) return
    const log = await this.#open(list)
    // A log that is open does not expire.
    finished.then(() => log.close()).catch(() => {})
    await log.publish({ type: 'run', data: entry })
  }

  /** The runs on a list, the newest first. Some may have ended. */
  async get(list: string): Promise<NamedRun[]> {
    const local = [...(this.#local.get(list) ?? [])].reverse()
    if (!this.#open) return local
    try {
      return [...(await readList(await this.#open(list))), ...local]
    } catch (error) {
      if (local.length === 0) throw error
      return local
    }
  }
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
    await log.close()
  }
}
