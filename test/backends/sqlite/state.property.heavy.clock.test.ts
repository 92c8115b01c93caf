/** The state of a projection on a bus in a file, which is saved once a second, through any number of restarts. */

import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createProjection, type Snapshot } from '../../../src/extensions/state/index.ts'
import { range } from '../../support/bus/frames.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'

const RING_SIZE = 6

const ids = { initial: [] as number[], reduce: (state: number[], { id }: { id: number }) => [...state, id] }

const steps = fc.array(
  fc.tuple(fc.constantFrom('publish', 'publish', 'pass', 'restart'), fc.integer({ min: 1, max: RING_SIZE })),
  { maxLength: 12 },
)

test(
  'a new process has the state of the last one, however many events are gone by then',
  () => {
    const clock = fakeClock()
    const follow = async (plan: readonly (readonly [string, number])[]) => {
      const file = new TestFile()
      let saved: string | undefined
      const storage = {
        load: (): Snapshot<number[]> => JSON.parse(saved ?? 'null'),
        save(copy: Snapshot<number[]>) {
          saved = JSON.stringify(copy)
        },
      }
      const start = async () => {
        const bus = file.open({ ringSize: RING_SIZE })
        const projection = createProjection(bus, { ...ids, ...storage })
        await projection.ready
        expect(projection.value).toEqual(range(1, bus.lastEventId))
        return bus
      }
      let bus = await start()
      for (const [what, count] of plan) {
        // A ring must cover the events of a second.
        if (what !== 'restart') await clock.pass(1000)
        if (what === 'publish') await publishNotes(bus, 1, count)
        if (what === 'restart') {
          await file.close()
          bus = await start()
        }
      }
      await file.close()
      await start()
      await file.remove()
    }
    return fc.assert(fc.asyncProperty(steps, follow), runs(20))
  },
  PROPERTY_TIMEOUT,
)
