/* Detaches the slices in the rings of quiet rooms, a few in each turn of the event loop, since thousands may go quiet together. */

import type { KeptRing } from '../../bus-internals/registered-bus.ts'
import { afterTurn } from '../../util/after-turn.ts'
import { type Weak, weakly } from '../../util/weak.ts'

/** Events of this weight take a few milliseconds. */
const WEIGHT_PER_TURN = 2 ** 20
/** More would give each event that has the text so far its own copy. */
const WEIGHT_PER_RING = 2 ** 15
/** Enough for the long tail of an output. V8 hashes a longer string by its length alone, so detaching many would take quadratic time. */
const MAX_TAIL_LENGTH = 16_383

/** Weak, since a registry may drop histories faster than their turns come. */
const waiting = /* @__PURE__ */ new Set<Weak<KeptRing>>()

export function detachSoon(ring: KeptRing): void {
  waiting.add(weakly(ring))
  afterTurn(detachSome)
}

function detachSome(): void {
  let weight = 0
  for (const ref of waiting) {
    if (weight >= WEIGHT_PER_TURN) break
    waiting.delete(ref)
    const ring = ref.deref()
    if (!ring) continue
    const detached = ring.detachNewest(ring.size, WEIGHT_PER_RING, MAX_TAIL_LENGTH)
    // A concatenation takes real memory only now.
    ring.charge(detached)
    weight += detached
  }
  if (waiting.size > 0) afterTurn(detachSome)
}
