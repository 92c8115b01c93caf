/* Detaches the slices in the rings of quiet rooms, a few in each turn of the event loop, since thousands may go quiet together. */

import type { EventRing } from '../../core/retention/ring.ts'
import { afterTurn } from '../../util/after-turn.ts'

/** Events of this weight take a few milliseconds. */
const WEIGHT_PER_TURN = 2 ** 20

const waiting = /* @__PURE__ */ new Set<EventRing>()

export function detachSoon(ring: EventRing): void {
  waiting.add(ring)
  afterTurn(detachSome)
}

function detachSome(): void {
  let weight = 0
  for (const ring of waiting) {
    if (weight >= WEIGHT_PER_TURN) break
    waiting.delete(ring)
    weight += ring.detachWhenQuiet()
  }
  if (waiting.size > 0) afterTurn(detachSome)
}
