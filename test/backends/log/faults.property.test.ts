import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createLogBus, type LogBus } from '../../../src/backends/log/index.ts'
import type { BusEvent, Frame } from '../../../src/index.ts'
import { assertReplayInvariants } from '../../../src/testing/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { runs } from '../../support/runs.ts'

const hints = fc.array(fc.constantFrom('entries', 'change', 'twice', 'nothing'), { minLength: 1 })
/** Each loss costs a real pause before the retry, so there are few. */
const losses = fc.dictionary(fc.nat(30).map(String), fc.constantFrom('request lost', 'reply lost'), {
  maxKeys: 2,
})
const steps = fc.array(
  fc.record({
    action: fc.constantFrom('publish', 'publish', 'resume', 'wait', 'outage'),
    bus: fc.nat(2),
    count: fc.integer({ min: 1, max: 80 }),
  }),
  { maxLength: 20 },
)

test(
  'lost, late and repeated hints and lost requests neither lose nor repeat an event',
  { timeout: 120_000 },
  () =>
    fc.assert(
      fc.asyncProperty(hints, losses, steps, async (hintPlan, lossPlan, plan) => {
        let hinted = 0
        let requested = 0
        const server = new MemoryServer({
          hint: () => hintPlan[hinted++ % hintPlan.length] ?? 'entries',
          request: () => lossPlan[requested++] ?? 'delivered',
        })
        const buses = await Promise.all([0, 1, 2].map(() => createLogBus(server.log(), { maxQueued: 16 })))
        const readers: { after: number; frames: Promise<Frame[]> }[] = []
        const follow = (bus: LogBus, after: number) => {
          const read = async () => {
            const frames: Frame[] = []
            for await (const frame of bus.subscribe({ lastEventId: after, onEvicted: 'resume' }))
              frames.push(frame)
            return frames
          }
          readers.push({ after, frames: read() })
        }
        for (const bus of buses) follow(bus, 0)
        const publishes: Promise<BusEvent | undefined>[] = []
        for (const { action, bus: at, count } of plan) {
          const bus = buses[at] as LogBus
          if (action === 'resume') follow(bus, Math.max(0, (server.stored?.lastId ?? 0) - (count % 20)))
          else if (action === 'publish') {
            for (let n = 0; n < count; n++)
              publishes.push(bus.publish({ type: 'tick', data: publishes.length }))
          } else {
            if (action === 'outage') server.kill()
            for (let turns = count % 4; turns >= 0; turns--) await new Promise(setImmediate)
            if (action === 'outage') server.up()
          }
        }
        const published = ((await Promise.all(publishes)) as BusEvent[]).sort((a, b) => a.id - b.id)
        await Promise.all(buses.map((bus) => bus.end()))
        expect(server.stored?.lastId).toBe(published.length)
        for (const { after, frames } of readers) {
          assertReplayInvariants(await frames, { published, after })
          expect((await frames).filter(({ type }) => type === 'state_resync_required')).toEqual([])
        }
        await Promise.all(buses.map((bus) => bus.close()))
      }),
      runs(40),
    ),
)
