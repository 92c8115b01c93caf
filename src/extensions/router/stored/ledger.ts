/* The progress of a stored handler, as a value. A task is the handling of one event or of one gap. */

import type { BusEvent } from '../../../core/api/event.ts'
import type { Gap } from '../handler-options.ts'

/** Patterns of earlier releases of the app leave a ledger only when they hold up an event, or beyond this number. */
const MAX_PATTERNS = 8

export type Task = BusEvent | Gap

export interface Ledger {
  readonly epoch: string
  /** Each event up to this ID has had a task, or matches none of the patterns. */
  readonly passedId: number
  /** How often each unfinished task was started, by `keyOf`. */
  readonly open: Readonly<Record<string, number>>
  /** Those of the replicas that may be running, oldest first. They differ during a deploy. */
  readonly patterns: readonly string[]
}

export function isGap(task: Task): task is Gap {
  return !('id' in task)
}

export function keyOf(task: Task): string {
  return isGap(task) ? `${task.from}-${task.to}` : `${task.id}`
}

/** Undefined for the key of an event. */
export function gapOf(key: string): Gap | undefined {
  const [from = 0, to] = key.split('-').map(Number)
  return to === undefined ? undefined : { from, to }
}

/** Unlike its key, it tells a task from one with the same event ID in another epoch. */
export function taskIdOf({ epoch }: Ledger, key: string): string {
  return `${epoch} ${key}`
}

/** The log must keep the events after this ID. */
export function positionOf({ passedId, open }: Ledger): number {
  const eventKeys = Object.keys(open).filter((key) => !key.includes('-'))
  return Math.min(passedId, ...eventKeys.map((key) => Number(key) - 1))
}

export function withPattern(ledger: Ledger, pattern: string): Ledger {
  if (ledger.patterns.includes(pattern)) return ledger
  return { ...ledger, patterns: [...ledger.patterns, pattern].slice(-MAX_PATTERNS) }
}

/**
 * The ledger for a log that has kept only the events up to `sharedId`. If the ledger, or a bus that has read up to `seenId`, knows of later
 * ones, a gap without IDs says so.
 */
export function inEpoch(ledger: Ledger, epoch: string, sharedId: number, seenId = 0): Ledger {
  if (Math.max(ledger.passedId, seenId) <= sharedId) return { ...ledger, epoch }
  const kept = Object.entries(ledger.open).filter(([key]) => (gapOf(key)?.to ?? Number(key)) <= sharedId)
  const open = { [keyOf({ from: sharedId + 1, to: sharedId })]: 0, ...Object.fromEntries(kept) }
  return { ...ledger, epoch, passedId: Math.min(ledger.passedId, sharedId), open }
}
