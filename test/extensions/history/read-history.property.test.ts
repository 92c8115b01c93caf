import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { type BusEvent, EventBus, type HistoryOptions, readHistory } from '../../../src/index.ts'
import { type ConformingBus, publishMany } from '../../conformance/world.ts'
import { range } from '../../support/bus/frames.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'

const optional = <T>(arbitrary: fc.Arbitrary<T>) => fc.option(arbitrary, { nil: undefined, freq: 3 })
const logs = fc.record({
  count: fc.nat(60),
  ringSize: fc.integer({ min: 1, max: 80 }),
  trimmed: fc.nat(30),
  pageSize: fc.integer({ min: 1, max: 9 }),
})
const queries = fc.record({
  before: optional(fc.nat(65)),
  after: optional(fc.nat(65)),
  limit: fc.integer({ min: 1, max: 12 }),
  filter: optional(
    fc.integer({ min: 1, max: 25 }).map(
      (step) =>
        ({ id }: Pick<BusEvent, 'id'>) =>
          id % step === 0,
    ),
  ),
})

type Log = typeof logs extends fc.Arbitrary<infer T> ? T : never
type Query = typeof queries extends fc.Arbitrary<infer T> ? T : never

const firstIdOf = ({ count, ringSize, trimmed }: Log) =>
  Math.max(count - ringSize, Math.min(trimmed, count)) + 1

function modelPage(log: Log, { before = Infinity, after, limit, filter = () => true }: Query) {
  const inBounds = range((after ?? 0) + 1, Math.min(log.count, before - 1))
  const matches = inBounds.filter((id) => id >= firstIdOf(log) && filter({ id }))
  const hasMore = matches.length > limit
  const lacksOldest = inBounds.some((id) => id < firstIdOf(log))
  if (after === undefined) return { ids: matches.slice(-limit), hasMore, truncated: lacksOldest && !hasMore }
  return { ids: matches.slice(0, limit), hasMore, truncated: lacksOldest || after > log.count }
}

async function page(bus: ConformingBus, options: HistoryOptions) {
  const { events, hasMore, truncated } = await readHistory(bus, options)
  return { ids: events.map(({ id }) => id), hasMore, truncated }
}

async function fill<Bus extends ConformingBus>(bus: Bus, { count, trimmed }: Log): Promise<Bus> {
  await publishMany(bus, count)
  await bus.trim(trimmed)
  return bus
}

const BUSES: Record<string, (log: Log) => Promise<ConformingBus>> = {
  'in memory': (log) => fill(new EventBus({ ringSize: log.ringSize }), log),
  // The reader opens halfway, so it has the older events only from the driver.
  async 'on a shared log'(log) {
    const server = new MemoryServer({ pageSize: log.pageSize, delay: async () => {} })
    const open = () => createLogBus(server.log(), { ringSize: log.ringSize })
    const writer = await open()
    await publishMany(writer, log.count >> 1)
    const reader = await open()
    await fill(writer, { ...log, count: log.count - writer.lastEventId })
    await writer.close()
    return reader
  },
}

describe.each(Object.entries(BUSES))('readHistory %s', { timeout: PROPERTY_TIMEOUT }, (_, open) => {
  test('returns the page of the model', () =>
    fc.assert(
      fc.asyncProperty(logs, fc.array(queries, { minLength: 1 }), async (log, plan) => {
        const bus = await open(log)
        for (const query of plan) expect(await page(bus, query)).toEqual(modelPage(log, query))
        await bus.close()
      }),
      runs(150),
    ))

  test('while the log changes between pages, returns each event once, and misses none without `truncated`', () =>
    fc.assert(
      fc.asyncProperty(
        logs,
        queries,
        fc.boolean(),
        fc.array(fc.record({ published: fc.nat(5), trimmed: fc.nat(60) })),
        async (log, { limit, filter }, isForward, changes) => {
          const bus = await open(log)
          const passes = (id: number) => filter?.({ id }) ?? true
          let edge = isForward ? 0 : log.count + 1
          for (let at = 0, hasMore = true; hasMore; at++) {
            const result = await page(bus, { [isForward ? 'after' : 'before']: edge, limit, filter })
            const { ids } = result
            hasMore = result.hasMore
            const [from, to] = isForward
              ? [edge + 1, hasMore ? (ids.at(-1) as number) : bus.lastEventId]
              : [hasMore ? (ids[0] as number) : 1, edge - 1]
            expect(ids).toEqual(range(Math.max(from, bus.earliestAvailableId), to).filter(passes))
            expect(result.truncated).toBe(from <= to && from < bus.earliestAvailableId)
            edge = isForward ? to : from
            await publishMany(bus, changes[at]?.published ?? 0)
            await bus.trim(changes[at]?.trimmed ?? 0)
          }
          await bus.close()
        },
      ),
      runs(100),
    ))
})
