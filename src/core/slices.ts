/*
 * A slice of a string keeps its whole source alive, which no estimate can see and no API reveals. Detaching the strings of every event
 * would more than double the time of a publish. So that is done only while the heap grows much faster than the events weigh, when
 * it costs little beside what the app itself allocates.
 */

import { isBun, usedMemory } from './heap.ts'

/** The heap is measured each time that this much weight has been added. Small programs never get this far, and need not load `node:v8`. */
const STEP = 2 ** 18
/** Publishing and delivering, with their garbage, stay below this many bytes of heap for each byte of weight. */
const MAX_GROWTH = 8
/** A garbage collection hides the growth of a step, so one step without growth proves nothing. */
const QUIET_STEPS = 8

let measuredAt = 0
let lastUsed = 0
/** Nothing is known before the first measurement. */
let suspectUntil = STEP

/** Whether the newest events may hold slices of large strings. `added` is the weight of all events so far. */
export function suspectsSlices(added: number): boolean {
  // Bun takes too long to answer.
  if (added - measuredAt >= STEP && !isBun()) {
    const used = usedMemory()
    if (used - lastUsed > MAX_GROWTH * (added - measuredAt)) suspectUntil = added + QUIET_STEPS * STEP
    measuredAt = added
    lastUsed = used
  }
  return added < suspectUntil
}
