import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SqliteBusError } from '../../../src/backends/sqlite/index.ts'
import { createProjection, type Projection } from '../../../src/extensions/state/index.ts'
import { BusRegistry, EventBus } from '../../../src/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { type BusOptions, TestFile } from '../../support/sqlite/bus.ts'
import { type Sum, sum } from '../../support/state/sum.ts'

function openState(file: TestFile, options: BusOptions = {}) {
  const bus = file.open(options)
  return { bus, projection: createProjection(bus, { ...sum, storeAs: 'sum' }) }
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
            const { bus, projection } = openState(file, options)
            expect([projection.value, projection.lastEventId]).toEqual([expected, expected.count])
            for (const [turn, count] of turns.entries()) {
              for (let n = 0; n < count; n++) {
                const event = { type: 'add', data: expected.count + 1 }
                expected = sum.reduce(expected, event)
                bus.publish(event)
              }
              if (end !== 'mid-turn' || turn < turns.length - 1) await undefined
              else {
                // The last turn is in the file as soon as the first subscriber is asked.
                bus.subscribe({
                  filter() {
                    if (files.at(-1) === file) files.push(file.copy())
                    return false
                  },
                })
                await undefined
              }
            }
            if (end === 'closed') file.close()
            else if (files.at(-1) === file) files.push(file.copy())
          }
          expect(openState(files.at(-1) as TestFile, options).projection.value).toEqual(expected)
        } finally {
          for (const file of files) file.remove()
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
    for (let n = 0; n < 20; n++) await room.publish({ type: 'add', data: n })
    expect(states.get(room)?.value.count).toBe(visit * 20)
    rooms.delete('kitchen')
  }
})

test('a state under a new name comes from load where the first events are gone', async () => {
  const file = TestFile.forTest()
  const { bus, projection } = openState(file, { ringSize: 3 })
  for (let n = 0; n < 20; n++) await bus.publish({ type: 'add', data: n })
  const { value, lastEventId } = projection
  const without = createProjection(bus, { ...sum, storeAs: 'next' })
  await expect(without.ready).rejects.toMatchObject({ code: 'snapshot_too_old' })
  const next = createProjection(bus, { ...sum, storeAs: 'next', load: () => ({ data: value, lastEventId }) })
  await next.ready
  expect(next.value).toEqual(value)
  for (let n = 0; n < 20; n++) await bus.publish({ type: 'add', data: n })
  expect(next.value).toEqual(projection.value)
  file.close()
  expect(createProjection(file.open({ ringSize: 3 }), { ...sum, storeAs: 'next' }).value).toEqual(
    projection.value,
  )
})

test('a reducer that fails can be mended as long as the bus has the events since', () => {
  const file = TestFile.forTest()
  const options = { ringSize: 100 }
  const bus = file.open(options)
  const reduce: typeof sum.reduce = (state, event) => {
    if (event.data === 180) throw new Error('not yet known')
    return sum.reduce(state, event)
  }
  createProjection(bus, { ...sum, reduce, storeAs: 'sum' })
  for (let n = 1; n <= 270; n++) {
    bus.publish({ type: 'add', data: n })
    void bus.lastEventId
  }
  file.close()
  expect(openState(file, options).projection.value.count).toBe(270)
})

test('a state that came from load is stored at once, also without an event', async () => {
  const file = TestFile.forTest()
  const data = { ...sum.initial, count: 7 }
  const load = () => ({ data, lastEventId: 0 })
  await createProjection(file.open(), { ...sum, storeAs: 'sum', load }).ready
  const killed = file.killed()
  expect(openState(killed).projection.value).toEqual(data)
})

test('a state has an event as soon as publish returns', () => {
  const { bus, projection } = openState(TestFile.forTest())
  for (const data of [1, 2, 3]) {
    bus.publish({ type: 'add', data })
    expect([projection.value.count, projection.lastEventId]).toEqual([data, data])
  }
})

test('a state that is closed has the events of that turn', () => {
  const { bus, projection } = openState(TestFile.forTest())
  for (const data of [1, 2, 3]) bus.publish({ type: 'add', data })
  projection.close()
  expect(projection.value.count).toBe(3)
})

test('a name is for one projection of a bus at a time', () => {
  const file = TestFile.forTest()
  const { bus, projection } = openState(file)
  const open = () => createProjection(bus, { ...sum, storeAs: 'sum' })
  expect(open).toThrow(/storeAs.*"sum"/)
  projection.close()
  const second = open()
  // The name is the second one's now.
  projection.close()
  expect(open).toThrow(/storeAs.*"sum"/)
  second.close()
  file.close()
  file.change("REPLACE INTO resumable_bus_states SELECT log, 'sum', 0, '{' FROM resumable_bus_logs")
  const again = file.open()
  for (let times = 0; times < 2; times++) {
    expect(() => createProjection(again, { ...sum, storeAs: 'sum' })).toThrow(SqliteBusError)
  }
})

test('an initial state is not stored, since the next version may have another one', () => {
  const file = TestFile.forTest()
  for (const initial of [sum.initial, { count: 0, hash: 8 }]) {
    expect(createProjection(file.open(), { ...sum, initial, storeAs: 'sum' }).value).toEqual(initial)
    file.close()
  }
})

test('storeAs is refused on a bus that has no file', () => {
  expect(() => createProjection(new EventBus(), { ...sum, storeAs: 'sum' })).toThrow(
    /a SQLite, PostgreSQL or Redis bus/,
  )
})
