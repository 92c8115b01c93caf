/*
 * One memory limit for all that the process retains without a limit of its own: rings, backlogs and transcripts.
 *
 * Weights are estimates. They count shared data once for each event, and include buses that are garbage already. So nothing is weighed
 * while the heap has room, which is checked each time that an eighth of the limit has been added. Without room, the holders that are
 * largest and longest unused give up their older half, until all fit the limit. So a flood costs a quiet, small room nothing.
 *
 * The idempotency keys of dropped events may take half of the limit, since no reader is told of their loss.
 */

import { WeakList } from '../../util/weak-list.ts'
import { hasRoom, memoryLimit } from './heap.ts'
import { suspectsSlices } from './slices.ts'

/** A holder as it is now. */
export interface Weighing {
  /** Its estimated memory. */
  readonly bytes: number
  /** Drops about this much, oldest first, and tells its readers. Called within any publish, so it must run no user code. */
  readonly shed: (bytes: number) => void
}

export interface Holder {
  /** Undefined takes it out of the budget until its next charge. */
  weigh(): Weighing | undefined
  /** The value of `added` at its last charge. */
  usedAt?: number | undefined
  /** It has keys or events that a retry needs. They are of use however long it was quiet. */
  readonly hasKeys?: boolean
  /** Frees the strings that its newest events have slices of. */
  detachSlices?(): void
}

const MIB = 2 ** 20
/** A holder counts this much more once a whole budget has been added since its last use. */
const MAX_AGE_FACTOR = 256
/** Each round halves the largest holders, so this is never too few. */
const MAX_ROUNDS = 32

const holders = /* @__PURE__ */ new WeakList<Holder>()
/** Those of keys whose events have left memory. */
const keyHolders = /* @__PURE__ */ new WeakList<Holder>()
let added = 0
let nextCheck = 4 * MIB

/** The holder is in use, and has grown by this much. This may make any holder shed. */
export function charge(holder: Holder, bytes: number): void {
  holders.add(holder)
  holder.usedAt = added += bytes
  if (suspectsSlices(added)) holder.detachSlices?.()
  if (added >= nextCheck) check(holder)
}

/** Like `charge`, for keys whose events have left memory. It is called during a check, so it starts none. */
export function chargeKeys(holder: Holder, bytes: number): void {
  keyHolders.add(holder)
  holder.usedAt = added += bytes
}

/** The JSON of an event is in its weight already, but takes real memory only now. Its maker may not be ready for a check. */
export function noteJson({ length }: string): void {
  added += length
  if (added >= nextCheck) void Promise.resolve().then(() => added >= nextCheck && check())
}

function check(...charged: Holder[]): void {
  const limit = memoryLimit()
  nextCheck = added + limit / 8
  if (hasRoom()) return
  shedTo(holders, charged, limit - shedTo(keyHolders, [], limit / 2))
}

/** Makes these holders shed until they are within the limit, and returns what they weigh then. */
function shedTo(list: WeakList<Holder>, charged: readonly Holder[], limit: number): number {
  let minRank = Infinity
  // What a ring drops may still be in a backlog, which the next round finds.
  for (let round = 0; round < MAX_ROUNDS; round++) {
    // Without `WeakRef`, only the charged holder is known.
    const ranked = rank(new Set([...charged, ...list.values()]), limit)
    let excess = ranked.reduce((sum, { bytes }) => sum + bytes, -limit)
    if (excess <= 0) return limit + excess
    // The excess may be most of the total, and must not reach the small holders while large ones have more to give.
    minRank = Math.min(minRank, ranked[0]?.rank ?? 0) / 2
    for (const { bytes, shed, rank } of ranked) {
      const share = Math.min(excess, bytes / 2)
      if (share > 0 && rank >= minRank) shed(share)
      excess -= bytes > limit ? excess : share
    }
  }
  return limit
}

/** Weighs the holders, and puts first those that should give way first. */
function rank(all: Iterable<Holder>, limit: number): (Weighing & { readonly rank: number })[] {
  const ranked = []
  for (const holder of all) {
    const weighing = holder.weigh()
    if (!weighing) {
      holders.delete(holder)
      continue
    }
    const { bytes, shed } = weighing
    const age = holder.hasKeys ? 0 : Math.min(1, (added - (holder.usedAt ?? 0)) / limit)
    // What exceeds the limit by itself must not cost the others their events.
    ranked.push({ bytes, shed, rank: bytes * (1 + MAX_AGE_FACTOR * (bytes > limit ? 1 : age)) })
  }
  return ranked.sort((one, other) => other.rank - one.rank)
}
