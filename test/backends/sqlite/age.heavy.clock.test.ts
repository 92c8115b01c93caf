import * as fc from 'fast-check'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { readHistory } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { passWithTurns as pass } from '../../support/clock.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'

const maxAgeMs = 10_000
/** How long an expired event may stay in the file. */
const SWEEP_MS = 2000
const counting = { initial: 0, reduce: (count: number) => count + 1, storeAs: 'count' }

// One clock for all tests, since deadlines share a timer.
beforeAll(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] }))
afterAll(() => void vi.useRealTimers())

test(
  'under any publishing, trimming, waiting and reopening, a log has exactly its young, untrimmed events',
  async () => {
    const step = fc.record({
      what: fc.constantFrom('publish', 'publish', 'publish', 'pass', 'pass', 'trim', 'close', 'kill'),
      n: fc.integer({ min: 1, max: 8 }),
    })
    const ringSizes = fc.constantFrom(0, 3, 100)
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 25, size: 'max' }), ringSizes, async (steps, ringSize) => {
        let file = new TestFile()
        const open = async () => {
          const bus = file.open({ maxAgeMs, ringSize })
          const count = createProjection(bus, counting)
          await count.ready
          return { bus, count }
        }
        let { bus, count } = await open()
        const { epoch } = bus
        const times: number[] = []
        let trimmedId = 0
        const goneAt = (time: number) =>
          Math.max(trimmedId, times.filter((at) => at + maxAgeMs <= time).length)
        try {
          for (const { what, n } of steps) {
            if (what === 'publish') {
              await publishNotes(bus, times.length + 1, times.length + n)
              times.push(...Array<number>(n).fill(Date.now()))
            } else if (what === 'pass') await pass(n * 700)
            else if (what === 'trim') {
              const toId = Math.max(times.length + 1 - n, 0)
              await bus.trim(toId)
              trimmedId = Math.max(trimmedId, toId)
            } else {
              if (what === 'close') await file.close()
              else {
                await pass(SWEEP_MS)
                const killed = file.copy()
                await file.remove()
                file = killed
              }
              await pass(n * 1500)
              ;({ bus, count } = await open())
            }
            const lastId = times.length
            const kept = range(Math.max(goneAt(Date.now()), lastId - ringSize) + 1, lastId)
            const { events } = await readHistory(bus, { limit: 1000 })
            expect(events.map(({ id, data }) => [id, data])).toEqual(kept.map((id) => [id, `note-${id}`]))
            expect([bus.epoch, bus.lastEventId, count.value]).toEqual([epoch, lastId, lastId])
            expect(file.notes()[0] ?? Infinity).toBeGreaterThan(goneAt(Date.now() - SWEEP_MS))
          }
        } finally {
          await file.remove()
        }
      }),
      runs(15),
    )
  },
  PROPERTY_TIMEOUT,
)
