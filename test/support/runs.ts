import * as fc from 'fast-check'

const asked = process.env.FC_NUM_RUNS ?? ''

// Plans of usual size have ten steps or fewer. Long runs have the time for longer ones.
if (asked !== '') fc.configureGlobal({ baseSize: 'medium' })

/** Fixed, so that a change fails only for its own faults. Long runs explore with a new seed, which a failure prints. */
const SEED = Number(process.env.FC_SEED ?? (asked === '' ? 1 : Date.now() % 2 ** 31))

/** The parameters of a property: few runs by default, `FC_NUM_RUNS` for long ones. */
export function runs(usual: number): { numRuns: number; seed: number } {
  return { numRuns: asked === '' ? usual : Number(asked), seed: SEED }
}

/** Milliseconds that a property may take; an hour where long runs were asked for. */
export const PROPERTY_TIMEOUT = asked === '' ? 60_000 : 3_600_000
