import { describe } from 'vitest'
import { failover } from './failover.ts'
import { outages } from './outages.ts'
import type { StartSite } from './site.ts'
import { states } from './states.ts'

/** What every driver of `createLogBus` must also do: survive outages, announce lost data, and store states. */
export function describeSharedLog(name: string, start: StartSite): void {
  describe(name, { timeout: 60_000 }, () => {
    for (const part of [outages, failover, states]) part(start)
  })
}
