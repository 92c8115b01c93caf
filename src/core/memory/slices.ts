/*
 * A slice of a string keeps its whole source alive, which no estimate can see and no API reveals. Detaching the strings of every event
 * would more than double the time of a publish. So that is done only while the heap grows much faster than the events weigh, when
 * it costs little beside what the app itself allocates.
 *
 * The pieces of a string that was built with `+=` are just as invisible. They are joined only if the heap is also full, since events
 * that each have the text so far share their pieces, and would get a copy each.
 */

import { hasRoom, isBun, usedMemory } from './heap.ts'

/** The heap is measured each time that this much weight has been added. */
const STEP = 2 ** 17
/** A garbage collection hides the growth of a step, so a suspicion lasts for several. */
const SUSPICION = 16 * STEP
/** Bytes of heap for each byte of weight. Publishing stays below the first, and delivering to a few loops below the second. */
const MAX_GROWTH_WHEN_FULL = 3
const MAX_GROWTH = 16

/** Small programs never get to the first measurement, and need not load `node:v8`. */
let measuredAt = STEP
let lastUsed = 0
let suspectUntil = 2 * STEP
let joinUntil = 0

/** Whether the newest events may hold slices of large strings. `added` is the weight of all events so far. */
export function suspectsSlices(added: number): boolean {
  // Bun takes too long to answer.
  if (added - measuredAt >= STEP && !isBun()) {
    const used = usedMemory()
    const growth = (used - lastUsed) / (added - measuredAt)
    if (growth > MAX_GROWTH_WHEN_FULL && !hasRoom()) suspectUntil = joinUntil = added + SUSPICION
    else if (growth > MAX_GROWTH) suspectUntil = added + SUSPICION
    measuredAt = added
    lastUsed = used
  }
  return added < suspectUntil
}

/** Whether the newest events may be filling the heap with the pieces of their strings. */
export function suspectsPieces(): boolean {
  return measuredAt < joinUntil
}
