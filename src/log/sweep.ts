/**
 * Finds changes that no hint announced: a lost hint, a deleted log, a writer that sends none. The buses of a process take turns,
 * so the cost is fixed and only the delay grows with their number.
 */

import { after } from '../util/timer.ts'

const SWEEP_EVERY_MS = 1000
const BUSES_PER_SWEEP = 100

interface Swept {
  onChange(): void
}

const members = /* @__PURE__ */ new Set<Swept>()
/** An iterator over a set follows its changes. */
let turns: Iterator<Swept, undefined> | undefined
let cancelSweep: (() => void) | undefined

export function joinSweep(member: Swept): void {
  members.add(member)
  cancelSweep ??= after(SWEEP_EVERY_MS, sweep)
}

export function leaveSweep(member: Swept): void {
  members.delete(member)
  if (members.size > 0) return
  cancelSweep?.()
  cancelSweep = turns = undefined
}

function sweep(): void {
  cancelSweep = after(SWEEP_EVERY_MS, sweep)
  for (let left = Math.min(members.size, BUSES_PER_SWEEP); left > 0; left--) nextMember()?.onChange()
}

function nextMember(): Swept | undefined {
  const member = turns?.next().value
  if (member) return member
  turns = members.values()
  return turns.next().value
}
