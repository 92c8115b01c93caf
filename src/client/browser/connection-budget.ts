/*
 * Shares out the six connections that a browser opens to an HTTP/1.1 origin, among the streams of all tabs.
 *
 * Three streams stay connected, those of the tab in front first. The others poll. A poll normally takes milliseconds, but it
 * may hang on a slow backend, so only two may take longer than a second. That leaves a connection for everything else.
 */

import { isBrowser, isHidden, isMultiplexed, onMultiplexed, onPageChange, type PageChange } from './page.ts'
import { TabPeers } from './tab-peers.ts'

const MAX_STREAMS = 3
const MAX_SLOW_POLLS = 2
export const SLOW_POLL_MS = 1000

/** Added to the rank of a visible page. Greater than any time in milliseconds. */
const VISIBLE_RANK = 2 ** 48

/** `yield`: the stream must give up its slow poll. `none`: the page is suspended. */
export type Allowance = 'stream' | 'poll' | 'yield' | 'none'

/** One stream's place in the budget. */
export interface BudgetShare {
  readonly allowance: Allowance
  /** Says that a poll is taking longer than `SLOW_POLL_MS`, or no longer is. */
  setSlow(isSlow: boolean): void
  /** Tells the streams that poll, in all tabs, of a `disconnectUser`. The server cannot reach them between two polls. */
  announceDisconnect(): void
  release(): void
}

interface Member {
  allowance: Allowance
  slowSince: number | undefined
  readonly onChange: () => void
  readonly onDisconnect: () => void
}

export const UNLIMITED: BudgetShare = {
  allowance: 'stream',
  setSlow() {},
  announceDisconnect() {},
  release() {},
}

const budgets = /* @__PURE__ */ new Map<string, ConnectionBudget>()

/**
 * `onChange` is called when the allowance changes, but not before this returns, and `onDisconnect` for `announceDisconnect`.
 * Outside browsers there is no limit.
 */
export function joinBudget(url: string, onChange: () => void, onDisconnect: () => void): BudgetShare {
  const origin = isBrowser() ? originOf(url) : undefined
  if (origin === undefined || isMultiplexed(origin)) return UNLIMITED
  const budget = budgets.get(origin) ?? new ConnectionBudget(origin)
  budgets.set(origin, budget)
  return budget.join(onChange, onDisconnect)
}

function originOf(url: string): string | undefined {
  try {
    const { origin } = new URL(url, globalThis.location.href)
    return /^https?:/.test(origin) ? origin : undefined
  } catch {
    // The caller's own `fetch` may take anything for a URL.
    return undefined
  }
}

class ConnectionBudget {
  readonly #origin: string
  readonly #members = new Set<Member>()
  readonly #cleanups: (() => void)[]
  /** Undefined while the page is suspended. */
  #peers: TabPeers | undefined
  #lastInFrontAt = isHidden() ? 0 : Date.now()

  constructor(origin: string) {
    this.#origin = origin
    this.#resume()
    this.#cleanups = [
      onPageChange((change) => this.#onPageChange(change)),
      onMultiplexed(origin, () => this.#lift()),
    ]
  }

  join(onChange: () => void, onDisconnect: () => void): BudgetShare {
    const member: Member = { allowance: 'none', slowSince: undefined, onChange, onDisconnect }
    this.#members.add(member)
    this.#allocate(member)
    return {
      get allowance() {
        return member.allowance
      },
      setSlow: (isSlow) => {
        if (isSlow === (member.slowSince !== undefined)) return
        // The fraction breaks ties between tabs whose timers fire together.
        member.slowSince = isSlow ? Date.now() + Math.random() : undefined
        this.#allocate()
      },
      announceDisconnect: () => {
        this.#peers?.announceDisconnect()
        this.#onDisconnect()
      },
      release: () => {
        if (!this.#members.delete(member)) return
        if (this.#members.size > 0) this.#allocate()
        else this.#close()
      },
    }
  }

  #onDisconnect(): void {
    for (const member of this.#members) if (member.allowance !== 'stream') member.onDisconnect()
  }

  #onPageChange(change: PageChange): void {
    if (change === 'suspended') this.#suspend()
    else if (change !== 'hidden') this.#resume()
    if (change === 'front') this.#lastInFrontAt = Date.now()
    this.#allocate()
  }

  #suspend(): void {
    this.#peers?.close()
    this.#peers = undefined
  }

  #resume(): void {
    this.#peers ??= new TabPeers(
      this.#origin,
      () => this.#allocate(),
      () => this.#onDisconnect(),
    )
  }

  #allocate(newcomer?: Member): void {
    const members = [...this.#members]
    const peers = this.#peers
    const rank = this.#lastInFrontAt + (isHidden() ? 0 : VISIBLE_RANK)
    const streams = MAX_STREAMS - (peers?.streamsBefore(rank) ?? 0)
    const slowPolls = members.slice(Math.max(0, streams)).flatMap(({ slowSince }) => slowSince ?? [])
    const oldest = [...slowPolls, ...(peers?.slowPolls ?? [])].sort((a, b) => a - b).slice(0, MAX_SLOW_POLLS)
    peers?.claim({ rank, streams: members.length, slowPolls }, streams < members.length)
    this.#assign(newcomer, ({ slowSince }, position) => {
      if (!peers) return 'none'
      if (position < streams) return 'stream'
      return slowSince === undefined || oldest.includes(slowSince) ? 'poll' : 'yield'
    })
  }

  /** Notifies only after all allowances are set, since a member may leave when it is told. */
  #assign(newcomer: Member | undefined, allowanceOf: (member: Member, position: number) => Allowance): void {
    const changed = [...this.#members].filter((member, position) => {
      const previous = member.allowance
      member.allowance = allowanceOf(member, position)
      return member.allowance !== previous && member !== newcomer
    })
    for (const member of changed) member.onChange()
  }

  /** The origin has turned out to have no limit. */
  #lift(): void {
    this.#close()
    this.#assign(undefined, () => 'stream')
    this.#members.clear()
  }

  #close(): void {
    budgets.delete(this.#origin)
    this.#suspend()
    for (const cleanup of this.#cleanups) cleanup()
  }
}
