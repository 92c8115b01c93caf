import { describe } from 'vitest'
import { failover } from './failover.ts'
import { handlersOnSharedLog } from './handlers.ts'
import { outages } from './outages.ts'
import { readOnly } from './read-only.ts'
import { retention } from './retention.ts'
import type { StartSite } from './site.ts'
import { states } from './states.ts'
import { unread } from './unread.ts'

/** What every driver of `createLogBus` must also do: survive outages, announce lost data, store states, delete events, open read-only, and stay current. */
export function describeSharedLog(name: string, start: StartSite): void {
  describe(name, { timeout: 60_000 }, () => {
    for (const part of [outages, failover, states, retention, readOnly, unread, handlersOnSharedLog])
      part(start)
  })
}
