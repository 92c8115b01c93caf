import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { readHistory } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import { useConsole } from '../../support/console.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { connectFailing } from '../../support/sqlite/app.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { hops } from '../../support/until.ts'

useConsole()

const KEYS = ['a', 'b']

const step = fc.record({
  what: fc.constantFrom(
    'open',
    'publish',
    'publish',
    'publish',
    'publishIn',
    'close',
    'disk',
    'transaction',
    'hops',
    'pass',
  ),
  which: fc.nat(5),
})

/** However buses of a file are opened and closed, whenever its disk is full, and whatever the app's transactions do. */
test(
  'a log has each confirmed event once and no undone one, and subscribers get them in order',
  async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 60, size: 'max' }), async (steps) => {
        const file = new TestFile()
        const { disk, database } = connectFailing(file)
        const opened: { bus: SqliteBus; key: string; epoch: string; since: number; seen: unknown[] }[] = []
        const open = (key: string) => {
          const { bus } = file.observed({ database, timeoutMs: 0 }, key)
          const seen: unknown[] = []
          bus.subscribe({ filter: ({ data }) => seen.push(data) < 0 })
          opened.push({ bus, key, epoch: bus.epoch, since: bus.lastEventId, seen })
          return bus
        }
        const expected = new Set<number>()
        const published: Promise<{ key: string; id: number | undefined; data: number }>[] = []
        /** The events of the open transaction. */
        let staged: number[] | undefined
        const endTransaction = (isCommit: boolean) => {
          database.exec(isCommit ? 'COMMIT' : 'ROLLBACK')
          if (!isCommit) for (const data of staged ?? []) expected.delete(data)
          staged = undefined
        }

        try {
          for (const key of KEYS) open(key)
          file.open({ database }, 'keeps the file open')
          for (const [data, { what, which }] of steps.entries()) {
            const { bus, key } = opened.at(-1 - (which % opened.length)) as (typeof opened)[0]
            if (what === 'open') open(KEYS[which % 2] as string)
            else if (what === 'close') void bus.close()
            else if (what === 'disk') disk.isFull = !disk.isFull
            else if (what === 'hops') await hops(which)
            else if (what === 'pass') await passWithTurns(which * 600)
            else if (what === 'transaction' && staged) endTransaction(which % 2 === 0)
            else if (what === 'transaction') {
              database.exec('BEGIN')
              staged = []
            } else if (what === 'publishIn' && !disk.isFull) {
              bus.publishIn(database, { type: 'tick', data })
              expected.add(data)
              staged?.push(data)
            } else if (what === 'publish' && !bus.closed) {
              expected.add(data)
              published.push(
                bus.publish({ type: 'tick', data }).then((event) => ({ key, id: event?.id, data })),
              )
            }
          }
          disk.isFull = false
          if (staged) endTransaction(true)
          await passWithTurns(10_000)

          const logs = new Map<string, unknown[]>()
          for (const key of KEYS) {
            const { events } = await readHistory(open(key), { limit: 100 })
            expect(events.map(({ id }) => id)).toEqual(range(1, events.length))
            logs.set(
              key,
              events.map(({ data }) => data),
            )
          }
          expect([...logs.values()].flat().sort()).toEqual([...expected].sort())
          for (const { key, id = 0, data } of await Promise.all(published))
            expect(logs.get(key)?.[id - 1]).toBe(data)
          for (const { bus, key, epoch, since, seen } of opened) {
            expect(seen).toEqual(logs.get(key)?.slice(since, bus.closed ? since + seen.length : undefined))
            expect(bus.epoch).toBe(epoch)
          }
        } finally {
          await Promise.all([file.remove(), passWithTurns(20_000)])
        }
      }),
      runs(30),
    )
  },
  PROPERTY_TIMEOUT,
)
