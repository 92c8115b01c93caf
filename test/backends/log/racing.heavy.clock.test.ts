/** The rules of ../conformance/racing.ts, on a driver that delays, reorders and loses requests and hints. */

import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { checkRecords, nodePlans, race } from '../../conformance/racing.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { networkPlans, runUntil, unreliableNetwork } from '../../support/network/unreliable-network.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] }))
afterEach(() => void vi.useRealTimers())

const settings = fc.record({
  maxAgeMs: fc.constantFrom(undefined, undefined, 500),
  ringSize: fc.constantFrom(8000, 30),
  pageSize: fc.constantFrom(3, 50),
})

test(
  'nodes that race see no duplicate, no silent gap and no trimmed event',
  { timeout: 4 * PROPERTY_TIMEOUT },
  () =>
    fc.assert(
      fc.asyncProperty(
        networkPlans,
        settings,
        fc.tuple(nodePlans(8), nodePlans(8)),
        async (faults, { pageSize, ...options }, plans) => {
          // A denied request fails for good, which is no race.
          const network = unreliableNetwork({
            ...faults,
            fates: faults.fates.filter((fate) => fate !== 'denied'),
          })
          const stored: [number, unknown][] = []
          const server = new MemoryServer({
            ...network,
            // Only the bus resends a batch. A copy that a driver sent without `isRepeat` could not be recognized after a trim.
            request: () => network.request().replace('twice', 'late') as 'late',
            pageSize,
            onAppended: (entries) => {
              for (const { id, json } of entries) stored.push([id, JSON.parse(json).data])
            },
          })
          const open = () => createLogBus(server.log(), { ...options, timeoutMs: 0, onDiagnostic() {} })
          const buses = await runUntil(Promise.all([open(), open()]))
          try {
            network.isHealthy = false
            const racers = await runUntil(race(buses, plans))
            checkRecords([{ acknowledged: stored, served: [] }, ...racers])
            for (const { acknowledged } of racers)
              expect(stored).toEqual(expect.arrayContaining(acknowledged))
          } finally {
            await runUntil(Promise.all(buses.map((bus) => bus.close({ drain: false }))))
          }
        },
      ),
      runs(60),
    ),
)
