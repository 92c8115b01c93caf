import { describe, expect, it } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import { range } from '../support/bus/frames.ts'
import { until } from '../support/until.ts'
import {
  type ConformingBus,
  type Opened,
  type OpenOptions,
  pagedIds,
  publish,
  publishMany,
  type World,
} from './world.ts'

/** A projection whose state lists the IDs of the events in it. */
const IDS = {
  initial: [] as number[],
  reduce: (state: number[], { id }: { id: number }) => [...state, id],
  storeAs: 'ids',
}

async function idsOn(bus: ConformingBus) {
  const projection = createProjection(bus as never, IDS)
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

  describe('whose log has outrun its stored state', () => {
    /** The stored state has the events up to 7, and the ring those from 2908. */
    async function outrun() {
      const opened = await open({ ringSize: 100, onDiagnostic() {} })
      await idsOn(opened.bus)
      await publish(opened.bus, 7)
      const script = await opened.reopen()
      await publishMany(script, 3000)
      await script.close()
      return { ...opened, bus: await opened.reopen() }
    }

    async function failOn(bus: ConformingBus, options?: object) {
      const projection = createProjection(bus as never, { ...IDS, ...options })
      const error = await projection.ready.catch((error) => error)
      projection.close()
      expect(error).toMatchObject({ code: 'snapshot_too_old' })
      return { message: error.message, value: projection.value, lastEventId: projection.lastEventId }
    }

    it.each([
      ['without load', undefined],
      ['if load has no state', () => null],
    ])('names the log, the state and the missing events %s', async (_, load) => {
      const { bus, key } = await outrun()
      const log = key === undefined ? '' : ` of the log "${key}"`
      expect((await failOn(bus, { load })).message).toContain(
        `after 7, the last one in the state "ids"${log} (events 8 to 2907 are missing)`,
      )
    })

    it('has that state once it has failed, and leaves it stored', async () => {
      const { bus, reopen } = await outrun()
      const stored = { value: range(1, 7), lastEventId: 7 }
      expect([await failOn(bus), await failOn(await reopen())]).toMatchObject([stored, stored])
    })

    it('keeps that state from a trim, unless that is forced', async () => {
      const { bus } = await outrun()
      await expect(trim(bus, 3000)).rejects.toMatchObject({ code: 'projection_behind', names: ['ids'] })
      expect(await failOn(bus)).toMatchObject({ value: range(1, 7), lastEventId: 7 })
      await trim(bus, 3000, true)
      expect(await failOn(bus)).toMatchObject({ value: [], lastEventId: 0 })
    })

    it.each([
      ['damaged', '{', 7],
      ['ahead of the log', '[1]', 5000],
    ])('takes a state that is %s for absent', async (_, json, lastEventId) => {
      const { bus, overwriteState } = await outrun()
      await overwriteState('ids', json, lastEventId)
      expect(await failOn(bus)).toMatchObject({ value: [], lastEventId: 0 })
      const rebuilt = createProjection(bus as never, {
        ...IDS,
        load: () => ({ data: [0], lastEventId: 3006 }),
      })
      await rebuilt.ready
      expect(rebuilt.value).toEqual([0, 3007])
    })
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
