import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { EventBus, type Frame, readHistory, type SubscribeOptions } from '../../../src/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { TestFile } from '../../support/sqlite/bus.ts'

const TEXT = 'x'.repeat(70_000)

const step = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      what: fc.constant('publish'),
      count: fc.integer({ min: 1, max: 30 }),
      length: fc.constantFrom(10, 20_000, 70_000),
      key: fc.option(fc.constantFrom('a', 'b', 'c'), { nil: undefined, freq: 2 }),
    }),
  },
  fc.record({ what: fc.constant('trim'), percent: fc.nat(100) }),
  { weight: 2, arbitrary: fc.record({ what: fc.constant('reopen'), percent: fc.nat(100) }) },
)

/** What a reader can see of a bus. Texts are given by their length. */
async function viewOf(bus: EventBus | SqliteBus, cursor: number) {
  const brief = ({ data, ...rest }: Frame) => ({
    ...rest,
    data: typeof data === 'string' ? data.length : data,
  })
  const framesOf = async (options: SubscribeOptions) => {
    const frames = []
    for await (const frame of bus.subscribe(options)) {
      frames.push(brief(frame))
      if (frame.type === 'replay_complete') break
    }
    return frames
  }
  const { events, ...page } = await readHistory(bus, { after: cursor, limit: 20 })
  return {
    bounds: [bus.earliestAvailableId, bus.lastEventId],
    replays: await Promise.all(
      [{ lastEventId: cursor }, { from: 'earliest' as const }, { from: { last: 7 } }].map(framesOf),
    ),
    page: { ...page, events: events.map(brief) },
  }
}

test(
  'a reopened long log gives the frames of a bus in memory, across trims, ring sizes and keys',
  async () => {
    const plan = fc.tuple(
      fc.constantFrom(0, 5, 25, 60, 1000),
      fc.boolean(),
      fc.array(step, { minLength: 4, maxLength: 10 }),
    )
    await fc.assert(
      fc.asyncProperty(plan, async ([ringSize, hasKeys, steps]) => {
        const file = new TestFile()
        try {
          let bus = file.open({ ringSize })
          const model = new EventBus({ ringSize, epoch: bus.epoch })
          const start = { what: 'publish', count: 25, length: 70_000, key: 'a' } as const
          for (const one of [start, ...steps, { what: 'reopen', percent: 0 } as const]) {
            if (one.what === 'publish') {
              for (let n = 0; n < one.count; n++) {
                const input = { type: 'line', data: TEXT.slice(0, one.length) }
                const options = { idempotencyKey: hasKeys && n === 0 ? one.key : undefined }
                expect((await bus.publish(input, options))?.id).toBe(model.publish(input, options)?.id)
              }
              continue
            }
            const id = Math.floor((model.lastEventId * one.percent) / 100)
            if (one.what === 'trim') for (const each of [bus, model]) await each.trim(id)
            else {
              await bus.close()
              bus = file.open({ ringSize })
            }
            expect(await viewOf(bus, id)).toEqual(await viewOf(model, id))
          }
        } finally {
          await file.remove()
        }
      }),
      runs(25),
    )
  },
  PROPERTY_TIMEOUT,
)
