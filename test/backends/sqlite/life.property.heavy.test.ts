import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { failing, TestDatabase } from '../../support/sqlite/database.ts'

const KEYS = ['a', 'b']

/** What a bus in memory would have, had it never been closed. */
interface Expected {
  lastId: number
  epoch?: string
  hasEnded: boolean
}

interface Opened {
  readonly bus: SqliteBus
  readonly key: string
  readonly seen: number[]
  readonly since: number
}

const step = fc.record({
  what: fc.constantFrom(
    'open',
    'publish',
    'publish',
    'publish',
    'close',
    'end',
    'disk',
    'turn',
    'turn',
    'restart',
  ),
  which: fc.nat(5),
})

/** However buses of a file are opened, closed and ended, and whenever its disk is full. */
test(
  'an id that publish has returned stands for one event, which every subscriber gets once and in order',
  async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 60 }), async (steps) => {
        const file = new TestFile()
        const { disk, database } = failing(new TestDatabase(file.path))
        const expected = new Map<string, Expected>(KEYS.map((key) => [key, { lastId: 0, hasEnded: false }]))
        let opened: Opened[] = []

        function open(key: string): void {
          const state = expected.get(key) as Expected
          try {
            const bus = file.open({ database, ringSize: 5 }, key)
            state.epoch ??= bus.epoch
            expect([bus.epoch, bus.lastEventId, bus.ended]).toEqual([
              state.epoch,
              state.lastId,
              state.hasEnded,
            ])
            const seen: number[] = []
            bus.subscribe({ filter: ({ id }) => Boolean(seen.push(id)) })
            opened.push({ bus, key, seen, since: state.lastId })
          } catch (error) {
            if (!disk.isFull) throw error
            expect(error).toMatchObject({ code: 'file_full' })
          }
        }

        try {
          for (const { what, which } of steps) {
            const one = opened[which % Math.max(opened.length, 1)]
            const state = one && (expected.get(one.key) as Expected)
            if (what === 'open') open(KEYS[which % 2] as string)
            else if (what === 'disk') disk.isFull = !disk.isFull
            else if (what === 'turn') await undefined
            else if (what === 'restart' && !disk.isFull) {
              file.close()
              opened = []
            } else if (one && state && what === 'publish') {
              const id = one.bus.publish({ type: 'tick' })?.id
              if (id !== undefined) expect(id).toBe(++state.lastId)
              else expect(state.hasEnded || disk.isFull).toBe(true)
            } else if (one && state && what === 'end') {
              one.bus.end()
              state.hasEnded = true
            } else if (one && what === 'close' && !disk.isFull) {
              one.bus.close()
              opened = opened.filter((other) => other !== one)
            }
          }
          disk.isFull = false
          for (const key of KEYS) open(key)
          for (const { key, seen, since } of opened) {
            const count = (expected.get(key) as Expected).lastId - since
            expect(seen).toEqual(Array.from({ length: count }, (_, index) => since + 1 + index))
          }
        } finally {
          file.remove()
        }
      }),
      runs(100),
    )
  },
  PROPERTY_TIMEOUT,
)
