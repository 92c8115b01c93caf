/*
 * Tells the other tabs how many connections to an origin this one wants, and tracks what they want. Only these numbers cross
 * tabs, and the news of a `disconnectUser`. A `BroadcastChannel` carries them, since pages on plain HTTP have no Web Locks.
 *
 * A tab that crashes says no goodbye. So a tab that is short of connections repeats its claim, and forgets those that do not
 * reply. Replies need no timer, which browsers throttle in the background.
 */

import { DISCONNECT_NOTICE } from '../../protocol/stream-params.ts'
import { after, now } from '../../util/timer.ts'

export interface Claim {
  /** The tab with the higher rank is served first. */
  readonly rank: number
  readonly streams: number
  /** When each poll that is taking long began, by the wall clock. */
  readonly slowPolls: readonly number[]
}

const CHECK_EVERY_MS = 3000
/** A tab that has spoken this recently does not reply, so that the messages do not grow with the cube of the tabs. */
const REPLY_EVERY_MS = 2000

export class TabPeers {
  readonly #id = Math.random()
  readonly #channel: BroadcastChannel | undefined
  readonly #peers = new Map<number, Claim & { readonly heardAt: number }>()
  readonly #onChange: () => void
  #claim = ''
  #spokeAt = -Infinity
  #cancelCheck: (() => void) | undefined

  constructor(origin: string, onChange: () => void, onDisconnect: () => void) {
    this.#onChange = onChange
    try {
      this.#channel = new BroadcastChannel(`resumable-bus:connections:1:${origin}`)
    } catch {
      // Missing, or blocked with other storage. The page then limits only its own connections.
      return
    }
    this.#channel.onmessage = ({ data }) =>
      data === DISCONNECT_NOTICE ? onDisconnect() : this.#onMessage(data)
    // Under a simulated DOM, this is the channel of Node.
    ;(this.#channel as { unref?(): void }).unref?.()
  }

  /** How many streams the tabs that come before this rank want. */
  streamsBefore(rank: number): number {
    let streams = 0
    for (const [id, peer] of this.#peers) {
      if (peer.rank > rank || (peer.rank === rank && id > this.#id)) streams += peer.streams
    }
    return streams
  }

  get slowPolls(): number[] {
    return [...this.#peers.values()].flatMap((peer) => peer.slowPolls)
  }

  /** Announces the claim if it has changed. `isShort`: the tab has fewer connections than it wants. */
  claim(claim: Claim, isShort: boolean): void {
    const text = JSON.stringify({ id: this.#id, ...claim })
    if (text !== this.#claim) {
      this.#claim = text
      this.#speak()
    }
    if (!isShort) {
      this.#cancelCheck?.()
      this.#cancelCheck = undefined
    } else if (!this.#cancelCheck) this.#check()
  }

  announceDisconnect(): void {
    this.#channel?.postMessage(DISCONNECT_NOTICE)
  }

  /** An open channel would also get a page evicted from the back/forward cache. */
  close(): void {
    this.claim({ rank: 0, streams: 0, slowPolls: [] }, false)
    this.#channel?.close()
  }

  #check(): void {
    const askedAt = now()
    if (askedAt > this.#spokeAt + 1) this.#speak()
    this.#cancelCheck = after(CHECK_EVERY_MS, () => {
      this.#cancelCheck = undefined
      for (const [id, { heardAt }] of this.#peers) {
        if (heardAt < askedAt - REPLY_EVERY_MS) this.#peers.delete(id)
      }
      this.#onChange()
    })
  }

  #speak(): void {
    this.#spokeAt = now()
    this.#channel?.postMessage(this.#claim)
  }

  #onMessage(text: string): void {
    const claim = parseClaim(text)
    if (!claim) return
    const isNew = !this.#peers.has(claim.id)
    if (claim.streams === 0) this.#peers.delete(claim.id)
    else {
      this.#peers.set(claim.id, { ...claim, heardAt: now() })
      if (isNew || now() - this.#spokeAt >= REPLY_EVERY_MS) this.#speak()
    }
    this.#onChange()
  }
}

function parseClaim(text: string): (Claim & { readonly id: number }) | undefined {
  try {
    const { id, rank, streams, slowPolls } = JSON.parse(text)
    return [id, rank, streams, ...slowPolls].every((value) => Number.isFinite(value) && value >= 0)
      ? { id, rank, streams, slowPolls }
      : undefined
  } catch {
    return undefined
  }
}
