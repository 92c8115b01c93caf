import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createProjection, type Projection } from '../../../src/extensions/state/index.ts'
import { BusRegistry, EventBus } from '../../../src/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { type BusOptions, TestFile } from '../../support/sqlite/bus.ts'
import { type Sum, sum } from '../../support/state/sum.ts'

async function openState(file: TestFile, options: BusOptions = {}) {
  const bus = file.open(options)
  const projection = createProjection(bus, { ...sum, storeAs: 'sum' })
  await projection.ready
  return { bus, projection }
}

/** How a process ends; `mid-turn` with events that are stored, and that no subscriber has. */
type End = 'closed' | 'killed' | 'mid-turn'

test(
  'a state has every event after any number of restarts, however few of them the ring has',
  async () => {
    const ends = fc.constantFrom<End>('closed', 'killed', 'mid-turn')
    const life = fc.record({ turns: fc.array(fc.integer({ min: 0, max: 40 }), { maxLength: 5 }), end: ends })
    const caps = fc.record({
      ringSize: fc.integer({ min: 0, max: 12 }),
      maxRingBytes: fc.constantFrom(Infinity, 20, 300),
    })
    await fc.assert(
      fc.asyncProperty(fc.array(life, { maxLength: 5 }), caps, async (lives, options) => {
        const files = [new TestFile()]
        let expected = sum.initial
        try {
          for (const { turns, end } of lives) {
            const file = files.at(-1) as TestFile
            const { bus, projection } = await openState(file, options)
            expect([projection.value, projection.lastEventId]).toEqual([expected, expected.count])
            for (const [turn, count] of turns.entries()) {
              const published = []
              for (let n = 0; n < count; n++) {
                const event = { type: 'add', data: expected.count + 1 }
                expected = sum.reduce(expected, event)
                published.push(bus.publish(event))
              }
              if (end !== 'mid-turn' || turn < turns.length - 1) await Promise.all(published)
              else {
                // The last turn is in the file as soon as the first subscriber is asked.
                bus.subscribe({
                  filter() {
                    if (files.at(-1) === file) files.push(file.copy())
                    return false
                  },
                })
                await Promise.all(published)
              }
            }
            if (end === 'closed') await file.close()
            else if (files.at(-1) === file) files.push(file.copy())
          }
          expect((await openState(files.at(-1) as TestFile, options)).projection.value).toEqual(expected)
        } finally {
          for (const file of files) await file.remove()
        }
      }),
      runs(30),
    )
  },
  PROPERTY_TIMEOUT,
)

test('a room that its registry has dropped goes on with its state', async () => {
  const file = TestFile.forTest()
  const states = new WeakMap<object, Projection<Sum>>()
  const rooms = new BusRegistry({
    create(name) {
      const bus = file.open({ ringSize: 3 }, name)
      states.set(bus, createProjection(bus, { ...sum, storeAs: 'sum' }))
      return bus
    },
  })
  for (let visit = 1; visit <= 3; visit++) {
    const room = rooms.get('kitchen')
    await states.get(room)?.ready
    for (let n = 0; n < 20; n++) await room.publish({ type: 'add', data: n })
    expect(states.get(room)?.value.count).toBe(visit * 20)
    rooms.delete('kitchen')
    await room.close()
  }
})

test('a reducer that fails can be mended as long as the bus has the events since', async () => {
  const file = TestFile.forTest()
  const options = { ringSize: 100 }
  const { bus } = file.observed(options)
  const reduce: typeof sum.reduce = (state, event) => {
    if (event.data === 180) throw new Error('not yet known')
    return sum.reduce(state, event)
  }
  await createProjection(bus, { ...sum, reduce, storeAs: 'sum' }).ready
  for (let n = 1; n <= 270; n++) await bus.publish({ type: 'add', data: n })
  await file.close()
  expect((await openState(file, options)).projection.value.count).toBe(270)
})

test('a state that came from load is stored, also without an event', async () => {
  const file = TestFile.forTest()
  const data = { ...sum.initial, count: 7 }
  const load = () => ({ data, lastEventId: 0 })
  await createProjection(file.open(), { ...sum, storeAs: 'sum', load }).ready
  await expect.poll(() => file.rows()).toContain('7')
  const killed = file.killed()
  expect((await openState(killed)).projection.value).toEqual(data)
})

test('a name is for one projection of a bus at a time', async () => {
  const file = TestFile.forTest()
  const { bus, projection } = await openState(file)
  const open = () => createProjection(bus, { ...sum, storeAs: 'sum' })
  expect(open).toThrow(/storeAs.*"sum"/)
  projection.close()
  open()
  // The name is the second one's now.
  projection.close()
  expect(open).toThrow(/storeAs.*"sum"/)
})

test('storeAs is refused on a bus that has no file', async () => {
  expect(() => createProjection(new EventBus(), { ...sum, storeAs: 'sum' })).toThrow(
    /a SQLite, PostgreSQL or Redis bus/,
  )
})
