import { describe, expect, it } from 'vitest'
import { network, WHOLE } from '../../../support/acp/turn.ts'
import { type Draw, drawFate, drawFrom, type Fate } from '../../../support/network/chaos-plan.ts'
import { PROPERTY_TIMEOUT, runs } from '../../../support/runs.ts'
import { inBatches } from '../in-batches.ts'

/** About the size of a whole turn in bytes. */
const BODY = 90_000

/** The most connections that are dropped in one turn. */
const MAX_DISCONNECTS = 6

/** Drops three of four connections, until `count` have been dropped. */
function dropping(draw: Draw, count = 1 + draw(MAX_DISCONNECTS)): () => Fate | undefined {
  let left = count
  return () => {
    if (left === 0 || draw(4) === 0) return undefined
    left--
    return drawFate(draw, BODY)
  }
}

const { numRuns } = runs(12)
const seeds = Array.from({ length: numRuns }, (_, seed) => seed + 1)

describe('a turn through an unreliable network', () => {
  it('delivers each chunk once and in order, the permission once, the response once and last', {
    timeout: PROPERTY_TIMEOUT,
  }, async () => {
    let disconnects = 0
    await inBatches(seeds, async (seed) => {
      const through = await network()
      const { read, runs, responses } = await through.turn(dropping(drawFrom(seed)))
      expect(read, `seed ${seed}`).toEqual(WHOLE)
      expect([runs, responses], `seed ${seed}`).toEqual([1, 1])
      disconnects += through.disconnects
    })
    expect(disconnects).toBeGreaterThan(numRuns)
  })

  it('delivers one notification for each gap if the ring is too small, then the rest, the response last', {
    timeout: PROPERTY_TIMEOUT,
  }, async () => {
    let gaps = 0
    await inBatches(seeds, async (seed) => {
      const through = await network({ ringSize: 32 })
      const { read, runs, responses } = await through.turn(dropping(drawFrom(seed)))
      const resyncs = read.filter((one) => one.startsWith('_resumable_bus/state_resync_required'))
      expect([runs, responses], `seed ${seed}`).toEqual([1, 1])
      expect(read.at(-1), `seed ${seed}`).toBe('response')
      // There is one notification in place of each gap, and no other.
      const expected = withGaps(read)
      expect(read, `seed ${seed}`).toEqual(expected)
      gaps += resyncs.length
    })
    expect(gaps).toBeGreaterThan(0)
  })
})

/** The whole turn, with one notification in place of each gap in `read`. */
function withGaps(read: string[]): string[] {
  const seen = new Set(read)
  const expected: string[] = []
  for (const one of WHOLE) {
    if (seen.has(one)) expected.push(one)
    else if (!expected.at(-1)?.startsWith('_')) expected.push(RESYNC)
  }
  return expected
}

const RESYNC = '_resumable_bus/state_resync_required ring_evicted'
