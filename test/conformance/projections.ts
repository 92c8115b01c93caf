import { describe, expect, it } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import { range } from '../support/bus/frames.ts'
import { until } from '../support/until.ts'
import { type ConformingBus, type Opened, type OpenOptions, pagedIds, publish, type World } from './world.ts'

/** A projection whose state lists the IDs of the events in it. */
async function idsOn(bus: ConformingBus) {
  const projection = createProjection(bus as never, {
    initial: [] as number[],
    reduce: (state, { id }) => [...state, id],
    storeAs: 'ids',
  })
  await projection.ready
  return projection
}

const trim = async (bus: ConformingBus, toId?: number, force?: boolean) => bus.trim(toId, { force })

export function projections(world: World): void {
  const open = async (options?: OpenOptions) => (await world.open(options)) as Required<Opened>

  /** The stored state has the events up to 2, of 5. */
  async function withClosedProjection() {
    const opened = await open()
    const projection = await idsOn(opened.bus)
    await publish(opened.bus, 2)
    await opened.bus.trim(1)
    projection.close()
    const bus = await opened.reopen()
    await publish(bus, 3)
    return { ...opened, bus }
  }

  it('survives a trim of all events, and a restart', async () => {
    const { bus, reopen } = await open()
    const projection = await idsOn(bus)
    await publish(bus, 3)
    await bus.trim()
    await publish(bus, 1)
    expect(projection.value).toEqual(range(1, 4))
    expect((await idsOn(await reopen())).value).toEqual(range(1, 4))
  })

  it('survives the expiry of all events, and a restart', async () => {
    const { bus, reopen } = await open({ maxAgeMs: 150 })
    const projection = await idsOn(bus)
    await publish(bus, 3)
    await until(() => bus.earliestAvailableId === 4)
    expect(projection.value).toEqual(range(1, 3))
    expect((await idsOn(await reopen())).value).toEqual(range(1, 3))
  })

  describe('that is closed', () => {
    it('keeps a trim from deleting the events that it needs', async () => {
      const { bus } = await withClosedProjection()
      await expect(trim(bus, 3)).rejects.toMatchObject({ code: 'projection_behind', names: ['ids'] })
      expect(await pagedIds(bus)).toEqual(range(2, 5))
      expect((await idsOn(bus)).value).toEqual(range(1, 5))
      await bus.trim()
      expect(await pagedIds(bus)).toEqual([])
    })

    it('allows a trim of the events that it has', async () => {
      const { bus } = await withClosedProjection()
      await bus.trim(2)
      expect((await idsOn(bus)).value).toEqual(range(1, 5))
    })

    it('loses its state to a forced trim, and holds up no later one', async () => {
      const { bus } = await withClosedProjection()
      await trim(bus, 3, true)
      expect(await pagedIds(bus)).toEqual([4, 5])
      await bus.trim()
      expect(await pagedIds(bus)).toEqual([])
    })
  })
}
