import { describe, expect, it } from 'vitest'
import { network, WHOLE } from '../../support/acp-turn.ts'
import { type Draw, drawFate, drawFrom, type Fate } from '../../support/chaos-plan.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { inBatches } from '../in-batches.ts'

/** About the size of a whole turn in bytes. */
const BODY = 90_000

/** No more connections than this are cut in one turn. */
const CUTS = 6

/** Cuts three of four connections, until `cuts` have been cut. */
function cutting(draw: Draw, cuts = 1 + draw(CUTS)): () => Fate | undefined {
  let left = cuts
  return () => {
    if (left === 0 || draw(4) === 0) return undefined
    left--
    const fate = drawFate(draw, BODY)
    // Not `late`: a GET that arrives after a newer one would take the stream from that.
    return fate.way === 'late' ? { ...fate, way: 'reset' } : fate
  }
}

const { numRuns } = runs(12)
const seeds = Array.from({ length: numRuns }, (_, seed) => seed + 1)

describe('a turn through a network that cuts', () => {
  it('brings each chunk once and in order, the permission once, the answer once and last', {
    timeout: PROPERTY_TIMEOUT,
  }, async () => {
    let cuts = 0
    await inBatches(seeds, async (seed) => {
      const through = await network()
      const { read, runs, answers } = await through.turn(cutting(drawFrom(seed)))
      expect(read, `seed ${seed}`).toEqual(WHOLE)
      expect([runs, answers], `seed ${seed}`).toEqual([1, 1])
      cuts += through.cuts
    })
    expect(cuts).toBeGreaterThan(numRuns)
  })

  it('brings one notification for each gap if the ring is too small, then the rest, the answer last', {
    timeout: PROPERTY_TIMEOUT,
  }, async () => {
    let gaps = 0
    await inBatches(seeds, async (seed) => {
      const through = await network({ ringSize: 32 })
      const { read, runs, answers } = await through.turn(cutting(drawFrom(seed)))
      const resyncs = read.filter((one) => one.startsWith('_resumable_bus/state_resync_required'))
      expect([runs, answers], `seed ${seed}`).toEqual([1, 1])
      expect(read.at(-1), `seed ${seed}`).toBe('answer')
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
