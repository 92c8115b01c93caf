import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { BusRegistry, EventBus, readHistory } from '../../../src/index.ts'
import { publishBytes } from '../../support/bus/bus.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { type BusOptions, TestFile } from '../../support/sqlite/bus.ts'
import { readAll } from '../../support/sqlite/read-all.ts'

/** Room for three events of 180 bytes. */
const maxTotalBytes = 3000

function roomsIn(file: TestFile, options: BusOptions = {}) {
  return new BusRegistry({ maxTotalBytes, idleMs: 0, create: (name) => file.open(options, name) })
}

test(
  'under maxTotalBytes, a room replays and pages what its own limits retain',
  async () => {
    const limits = fc.record({
      ringSize: fc.constantFrom(0, 2, 9, 100),
      maxRingBytes: fc.constantFrom(undefined, 1500, 5000),
    })
    const step = fc.record({
      what: fc.constantFrom('publish', 'publish', 'publish', 'noise', 'trim', 'reopen'),
      n: fc.integer({ min: 1, max: 8 }),
      bytes: fc.constantFrom(100, 180, 2000),
    })
    await fc.assert(
      fc.asyncProperty(limits, fc.array(step, { maxLength: 25, size: 'max' }), async (options, steps) => {
        const file = new TestFile()
        const rooms = roomsIn(file, options)
        const model = new EventBus(options)
        try {
          for (const { what, n, bytes } of steps) {
            if (what === 'reopen') rooms.delete('room')
            const bus = rooms.get('room')
            for (const each of [bus, model]) {
              if (what === 'noise') publishBytes(rooms.get('noisy'), bytes)
              if (what === 'trim') each.trim(Math.max(each.lastEventId - n, 0))
              if (what === 'publish')
                for (let count = 0; count < n; count++)
                  each.publish({ type: 'line', data: 'x'.repeat(bytes) })
            }
            for (const start of [{ lastEventId: n - 1 }, { from: { last: n } }]) {
              expect(readAll(bus.subscribe(start))).toEqual(readAll(model.subscribe(start)))
            }
            for (const page of [{}, { after: n, limit: n }]) {
              expect(await readHistory(bus, page)).toEqual({
                ...(await readHistory(model, page)),
                epoch: bus.epoch,
              })
            }
            expect(bus.stats().ringEvents).toBe(model.stats().ringEvents)
            expect(rooms.stats().totalBytes).toBeLessThanOrEqual(maxTotalBytes)
          }
        } finally {
          file.remove()
        }
      }),
      runs(40),
    )
  },
  PROPERTY_TIMEOUT,
)
