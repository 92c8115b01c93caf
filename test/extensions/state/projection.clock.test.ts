import { describe, expect, it, vi } from 'vitest'
import { createProjection, type Projection, type Snapshot } from '../../../src/extensions/state/index.ts'
import { BusRegistry, EventBus, type Frame } from '../../../src/index.ts'
import { fakeClock, makeBus, publishNotes } from '../../support/http/surfaces.ts'
import { hops } from '../../support/until.ts'

const ids = { initial: [] as number[], reduce: (state: number[], { id }: { id: number }) => [...state, id] }
const upTo = (last: number) => Array.from({ length: last }, (_, index) => index + 1)

/** The state and its cursor, which belong together whenever they are read. */
const seen = ({ value, lastEventId }: Projection<number[]>) => {
  expect(value).toEqual(upTo(lastEventId))
  return lastEventId
}

describe('a projection', () => {
  it('stops at the end of an `await using` block', async () => {
    const bus = makeBus()
    const projection = createProjection(bus, ids)
    {
      await using _ = projection
      publishNotes(bus, 1)
    }
    publishNotes(bus, 1)
    expect(seen(projection)).toBe(1)
  })

  it('has each event when `publish` returns, also those from before', async () => {
    const bus = makeBus()
    publishNotes(bus, 3)
    const projection = createProjection(bus, ids)
    expect(seen(projection)).toBe(3)
    publishNotes(bus, 1000)
    expect(seen(projection)).toBe(1003)
    expect(projection.epoch).toBe('e1')
    await projection.ready
  })

  it('has an event before any subscriber does', () => {
    const bus = makeBus()
    const projection = createProjection(bus, ids)
    const atFilter: number[] = []
    const subscription = bus.subscribe({ filter: () => atFilter.push(seen(projection)) > 0 })
    publishNotes(bus, 3)
    expect(atFilter).toEqual([1, 2, 3])
    void subscription.return()
  })

  it('is whole inside of a reducer that publishes, and in a diagnostic', () => {
    const read: number[] = []
    const bus = makeBus({ onDiagnostic: () => read.push(seen(projection)) })
    const projection: Projection<number[]> = createProjection(bus, {
      initial: [] as number[],
      reduce(state, event) {
        read.push(seen(projection))
        if (event.id < 3) bus.publish({ type: 'echo' })
        bus.publish({ type: 'cursor' })
        return [...state, event.id]
      },
    })
    publishNotes(bus, 1)
    expect(seen(projection)).toBe(3)
    // Three reducers and three diagnostics.
    expect(read).toHaveLength(6)
  })

  it('takes no place among the subscribers', () => {
    const bus = makeBus({ maxSubscribers: 1 })
    const subscription = bus.subscribe()
    createProjection(bus, ids)
    publishNotes(bus, 1)
    expect(bus.subscriberCount).toBe(1)
    void subscription.return()
  })

  it('cannot begin where the first events are gone', async () => {
    const bus = makeBus({ ringSize: 3 })
    publishNotes(bus, 4)
    const projection = createProjection(bus, ids)
    await expect(projection.ready).rejects.toMatchObject({ code: 'snapshot_too_old' })
    expect(seen(projection)).toBe(0)
  })

  it('ends at an event for which the reducer throws, with the state before it', async () => {
    const bus = makeBus()
    const projection = createProjection(bus, {
      initial: [] as number[],
      reduce(state, { id }) {
        if (id === 3) throw new Error('three')
        return [...state, id]
      },
    })
    publishNotes(bus, 2)
    await projection.ready
    publishNotes(bus, 5)
    expect(seen(projection)).toBe(2)
    await expect(projection.ready).rejects.toThrow('three')
    expect(bus.diagnostics).toMatchObject([{ type: 'callback_error', error: { message: 'three' } }])
  })

  it('ends at an event for which the reducer returns nothing, and says so', async () => {
    const bus = makeBus()
    const reduce = (state: number[], { id }: { id: number }) =>
      id < 3 ? [...state, id] : (undefined as never)
    const projection = createProjection(bus, { ...ids, reduce })
    publishNotes(bus, 5)
    expect(seen(projection)).toBe(2)
    await expect(projection.ready).rejects.toMatchObject({
      code: 'no_state',
      message: expect.stringContaining('"note"'),
    })
  })

  it('tells a reducer that writes to the initial state', async () => {
    const bus = makeBus()
    const projection = createProjection(bus, {
      initial: { jobs: {} as Record<string, number> },
      reduce(state, { id }) {
        state.jobs[id] = id
        return { ...state }
      },
    })
    publishNotes(bus, 1)
    await expect(projection.ready).rejects.toThrow(TypeError)
  })

  it('reduces events as pages get them, whatever the publisher does with them later', () => {
    const bus = makeBus()
    const projection = createProjection(bus, {
      initial: {} as Record<string, unknown>,
      reduce: (state, { data }) => ({ ...state, ...(data as object) }),
    })
    const job = { title: 'Report' as string | undefined, steps: [1] }
    bus.publish({ type: 'job', data: job })
    job.steps.push(2)
    bus.publish({ type: 'job', data: { title: undefined, at: new Date(0) } })
    expect(projection.value).toEqual({ title: 'Report', steps: [1], at: '1970-01-01T00:00:00.000Z' })
    bus.publish({ type: 'job', data: { title: 'Sum', total: 1n } })
    expect(projection.value).toMatchObject({ title: 'Sum', total: 1n })
  })

  it('keeps its state when it or the bus is closed', async () => {
    for (const end of ['projection', 'bus'] as const) {
      const bus = makeBus()
      const projection = createProjection(bus, ids)
      publishNotes(bus, 2)
      if (end === 'bus') bus.close()
      else projection.close()
      publishNotes(bus, 2)
      expect(seen(projection)).toBe(2)
      await projection.ready
    }
  })

  it('of a closed bus is never ready', async () => {
    const bus = makeBus()
    bus.close()
    await expect(createProjection(bus, ids).ready).rejects.toMatchObject({ code: 'closed' })
  })

  it('does not keep a bus in its registry, and is found with it as long as somebody has the bus', async () => {
    const clock = fakeClock()
    const projections = new WeakMap<EventBus, Projection<number[]>>()
    const rooms = new BusRegistry({
      idleMs: 1000,
      create() {
        const bus = new EventBus()
        projections.set(bus, createProjection(bus, ids))
        return bus
      },
    })
    const room = rooms.get('a')
    await clock.pass(900)
    room.publish({ type: 'note' })
    await clock.pass(900)
    expect(rooms.size).toBe(1)
    await clock.pass(900)
    expect(rooms.size).toBe(0)
    expect(projections.get(rooms.get('a'))?.value).toEqual([1])
  })

  it.each([
    ['bus', [null, ids]],
    ['reduce', [new EventBus(), { initial: 0 }]],
    ['initial', [new EventBus(), { reduce: ids.reduce }]],
    ['load', [new EventBus(), { ...ids, load: 'x' }]],
    ['save', [new EventBus(), { ...ids, load: () => null, save: 'x' }]],
    ['load', [new EventBus(), { ...ids, save: () => {} }]],
    ['options', [new EventBus()]],
  ])('refuses a bad %s', (name, given) => {
    expect(() => createProjection(...(given as Parameters<typeof createProjection>))).toThrow(name)
  })
})

describe('`load`', () => {
  it('gives the state to begin with; the events after it follow', async () => {
    const bus = makeBus({ ringSize: 3 })
    publishNotes(bus, 5)
    const projection = createProjection(bus, {
      ...ids,
      load: async () => ({ data: upTo(3), lastEventId: 3 }),
    })
    publishNotes(bus, 1)
    await projection.ready
    expect(seen(projection)).toBe(6)
    publishNotes(bus, 1)
    expect(seen(projection)).toBe(7)
  })

  it('is called again after a while where it fails, or is older than the ring', async () => {
    const clock = fakeClock()
    const bus = makeBus({ ringSize: 3 })
    publishNotes(bus, 9)
    const load = vi
      .fn()
      .mockRejectedValueOnce(new Error('no database'))
      .mockResolvedValueOnce({ data: upTo(5), lastEventId: 5 })
      .mockResolvedValue({ data: upTo(6), lastEventId: 6 })
    const projection = createProjection(bus, { ...ids, load })
    const { ready } = projection
    await expect(ready).rejects.toThrow('no database')
    expect(load).toHaveBeenCalledTimes(1)
    await clock.pass(2000)
    expect(load).toHaveBeenCalledTimes(2)
    await clock.pass(900)
    expect(load).toHaveBeenCalledTimes(2)
    await clock.pass(5000)
    await projection.ready
    expect(load).toHaveBeenCalledTimes(3)
    expect(seen(projection)).toBe(9)
  })

  it('is called again after a while if it does not return', async () => {
    const clock = fakeClock()
    const bus = makeBus()
    const load = vi.fn().mockReturnValueOnce(new Promise(() => {}))
    load.mockResolvedValue({ data: [], lastEventId: 0 })
    const projection = createProjection(bus, { ...ids, load })
    const { ready } = projection
    await clock.pass(59_000)
    expect(load).toHaveBeenCalledTimes(1)
    await clock.pass(5000)
    await expect(ready).rejects.toMatchObject({ code: 'snapshot_timed_out' })
    await projection.ready
    expect(load).toHaveBeenCalledTimes(2)
    expect(clock.timers).toBe(0)
  })

  it('is not called again once the projection is closed, and what it still brings is dropped', async () => {
    const clock = fakeClock()
    const bus = makeBus()
    publishNotes(bus, 1)
    const load = vi.fn().mockRejectedValueOnce(new Error('no database'))
    const failed = createProjection(bus, { ...ids, load })
    await hops(5)
    failed.close()
    const slow = createProjection(bus, { ...ids, load: async () => ({ data: [1], lastEventId: 1 }) })
    slow.close()
    await clock.pass(60_000)
    expect(load).toHaveBeenCalledTimes(1)
    expect(slow.value).toEqual([])
    await expect(slow.ready).rejects.toMatchObject({ code: 'closed' })
    expect(clock.timers).toBe(0)
  })
})

describe('`save`', () => {
  /** Where `save` puts the state, and `load` finds it. */
  function stored() {
    const copies: Snapshot<number[]>[] = []
    return { copies, load: () => copies.at(-1), save: (copy: Snapshot<number[]>) => copies.push(copy) }
  }

  it('gets the state a second after an event, with all that came meanwhile', async () => {
    const clock = fakeClock()
    const bus = makeBus()
    const { copies, ...storage } = stored()
    const projection = createProjection(bus, { ...ids, ...storage })
    await projection.ready
    publishNotes(bus, 2)
    await clock.pass(500)
    publishNotes(bus, 1)
    expect(copies).toEqual([])
    await clock.pass(500)
    expect(copies).toEqual([{ data: [1, 2, 3], lastEventId: 3, epoch: 'e1' }])
    await clock.pass(60_000)
    expect([copies.length, clock.timers]).toEqual([1, 0])
    publishNotes(bus, 1)
    projection.close()
    expect(clock.timers).toBe(0)
  })

  it('is called again if it fails, and not before the last call is over', async () => {
    const clock = fakeClock()
    const bus = makeBus()
    let settle = { resolve() {}, reject(_error: Error) {} }
    const save = vi.fn(
      () =>
        new Promise<void>((resolve, reject) => {
          settle = { resolve, reject }
        }),
    )
    const projection = createProjection(bus, { ...ids, load: () => null, save })
    await projection.ready
    publishNotes(bus, 1)
    await clock.pass(5000)
    expect(save).toHaveBeenCalledTimes(1)
    settle.reject(new Error('no disk'))
    await clock.pass(1000)
    expect(save).toHaveBeenCalledTimes(2)
    expect(bus.diagnostics).toMatchObject([{ type: 'callback_error', error: { message: 'no disk' } }])
    publishNotes(bus, 1)
    await clock.pass(5000)
    expect(save).toHaveBeenCalledTimes(2)
    settle.resolve()
    await clock.pass(1000)
    expect(save).toHaveBeenCalledTimes(3)
    settle.resolve()
    await clock.pass(60_000)
    expect([save.mock.calls.length, clock.timers]).toEqual([3, 0])
    projection.close()
  })

  describe('that succeeds after its timeout', () => {
    async function overtaken() {
      const clock = fakeClock()
      const bus = new EventBus({ onDiagnostic() {} })
      const { copies, load, save } = stored()
      let finishFirst: (() => void) | undefined
      const saveSlowly = (copy: Snapshot<number[]>) =>
        finishFirst ? save(copy) : new Promise((resolve) => (finishFirst = () => resolve(save(copy))))
      const projection = createProjection(bus, { ...ids, load, save: saveSlowly })
      await projection.ready
      publishNotes(bus, 1)
      await clock.pass(2000)
      publishNotes(bus, 1)
      await clock.pass(70_000)
      async function finish() {
        finishFirst?.()
        await clock.pass(120_000)
        return copies.map(({ lastEventId }) => lastEventId)
      }
      return { projection, finish }
    }

    it('is followed by the newer state', async () => {
      const { projection, finish } = await overtaken()
      expect(await finish()).toEqual([2, 1, 2])
      projection.close()
    })

    it('is not once the projection is closed, since a successor may have saved', async () => {
      const { projection, finish } = await overtaken()
      projection.close()
      expect(await finish()).toEqual([2, 1])
    })
  })

  it('gets a large state less often, since its JSON blocks the process', async () => {
    const clock = fakeClock()
    const bus = makeBus()
    const save = vi.fn(() => void vi.advanceTimersByTime(200))
    const projection = createProjection(bus, { ...ids, load: () => null, save })
    await projection.ready
    publishNotes(bus, 1)
    await clock.pass(1000)
    expect(save).toHaveBeenCalledTimes(1)
    publishNotes(bus, 1)
    await clock.pass(3900)
    expect(save).toHaveBeenCalledTimes(1)
    await clock.pass(200)
    expect(save).toHaveBeenCalledTimes(2)
  })

  it('gets what is not saved yet when the projection ends', async () => {
    const { copies, ...storage } = stored()
    for (const end of ['projection', 'bus', 'reducer'] as const) {
      const bus = makeBus({ epoch: end })
      const reduce: typeof ids.reduce = (state, event) => {
        if (event.id === 3) throw new Error('three')
        return ids.reduce(state, event)
      }
      const projection = createProjection(bus, { ...ids, reduce, ...storage, load: () => null })
      await projection.ready
      publishNotes(bus, 2)
      if (end === 'projection') projection.close()
      else if (end === 'bus') bus.close()
      else publishNotes(bus, 1)
      projection.close()
    }
    expect(copies).toEqual(
      ['projection', 'bus', 'reducer'].map((epoch) => ({ data: [1, 2], lastEventId: 2, epoch })),
    )
  })

  it('gets that after the call that is under way, so that the older state never comes last', async () => {
    const bus = makeBus()
    const clock = fakeClock()
    const { copies, ...storage } = stored()
    let goOn = () => {}
    const save = vi.fn(async (copy: Snapshot<number[]>) => {
      await new Promise<void>((resolve) => (goOn = resolve))
      storage.save(copy)
    })
    const projection = createProjection(bus, { ...ids, load: () => null, save })
    await projection.ready
    publishNotes(bus, 1)
    await clock.pass(1000)
    publishNotes(bus, 1)
    projection.close()
    expect(save).toHaveBeenCalledTimes(1)
    goOn()
    await clock.pass(0)
    expect(save).toHaveBeenCalledTimes(2)
    goOn()
    await clock.pass(0)
    expect(copies.map(({ lastEventId }) => lastEventId)).toEqual([1, 2])
  })

  it.each([
    ['is where a new bus in memory goes on', undefined, [1, 2, 3, 4], 0],
    ['goes on where the new epoch has taken over its events', 4, [1, 2, 3, 4, 5, 6], 6],
    [
      'keeps the events that the new epoch has lost, and goes on with the next',
      2,
      [1, 2, 3, 4, 3, 4, 5, 6],
      6,
    ],
  ])('of an earlier epoch %s', async (_, inheritedId, value, lastEventId) => {
    const epoch = 'e0'
    const load = () => ({ data: [1, 2, 3, 4], lastEventId: 4, epoch })
    const bus = makeBus(inheritedId === undefined ? {} : { startAfterId: 2 })
    if (inheritedId !== undefined) publishNotes(bus, 4)
    const projection = createProjection(Object.assign(bus, { inheritedId }), { ...ids, load })
    await projection.ready
    expect(projection).toMatchObject({ value, lastEventId, epoch: 'e1' })
  })

  it('of an earlier process needs no place among the subscribers, where its pages wait already', async () => {
    const bus = makeBus({ maxSubscribers: 1 })
    const load = () => ({ data: [1, 2], lastEventId: 2, epoch: 'e0' })
    const projection = createProjection(bus, { ...ids, load })
    const page = bus.subscribe()
    await projection.ready.finally(() => page.return())
    expect(projection).toMatchObject({ value: [1, 2], lastEventId: 0, epoch: 'e1' })
    expect(bus.diagnostics).toEqual([])
  })
})

it('a projection may be made inside of a callback of its bus, and misses nothing', () => {
  const made: Projection<number[]>[] = []
  const bus = makeBus()
  const filter = ({ id }: Frame & { id: number }) => {
    if (id === 2) bus.publish({ type: 'inner' })
    if (id < 4) made.push(createProjection(bus, ids))
    return false
  }
  const subscription = bus.subscribe({ filter: filter as never })
  publishNotes(bus, 4)
  expect(made.map(seen)).toEqual([5, 5, 5])
  void subscription.return()
})

it('a projection that is closed by the report of its failure does not start again', async () => {
  fakeClock()
  const bus = new EventBus({ onDiagnostic: () => projection.close() })
  const load = vi.fn(() => Promise.reject(new Error('no state')))
  const projection: Projection<number[]> = createProjection(bus, { ...ids, load })
  await vi.advanceTimersByTimeAsync(60_000)
  expect(load).toHaveBeenCalledOnce()
  await expect(projection.ready).rejects.toMatchObject({ code: 'closed' })
})
