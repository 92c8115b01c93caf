import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { formatSseFrame } from '../../../src/wire/sse/index.ts'
import type { BusOptions } from '../../support/bus/bus.ts'
import { heard } from '../../support/http/client.ts'
import {
  busLike,
  makeBus,
  publishNotes,
  resuming,
  type SseOptions,
  web,
} from '../../support/http/surfaces.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['performance'] }))
afterEach(() => void vi.useRealTimers())

/** A bus with a state of 80 KB, which a first client was given after event 1. */
async function afterFirstClient(options: BusOptions = {}, padding = 'x'.repeat(80_000)) {
  const bus = makeBus(options)
  const snapshot = createProjection(bus, {
    initial: { padding, count: 0 },
    reduce: (state) => ({ ...state, count: state.count + 1 }),
  })
  /** Returns the IDs that a new client gets: that of its snapshot, then those of events. */
  const join = async (
    options: SseOptions = {},
    cursor?: string,
    served = bus as Parameters<typeof web.open>[0],
  ) => {
    const stream = await web.open(served, { snapshot, ...options }, cursor ? resuming(cursor) : {})
    await heard(stream, (t) => t.control('replay_complete').length > 0)
    const { blocks, ids, text } = stream.transcript
    const state = blocks.find(({ event }) => event === 'snapshot')
    return { ids, text, count: JSON.parse(state?.data as string).data.count }
  }
  publishNotes(bus, 1)
  await join()
  return { bus, join, snapshot }
}

describe('a client that joins a projection', () => {
  it.each([undefined, 'earlier:7'])(
    'gets a recent snapshot and the events after it (cursor %s)',
    async (cursor) => {
      const { bus, join } = await afterFirstClient()
      publishNotes(bus, 2)
      expect(await join({}, cursor)).toMatchObject({ count: 1, ids: [1, 2, 3] })
    },
  )

  it('gets the current state after a second, and that is shared in turn', async () => {
    const { bus, join } = await afterFirstClient()
    publishNotes(bus, 2)
    vi.advanceTimersByTime(1001)
    expect(await join()).toMatchObject({ count: 3, ids: [3] })
    publishNotes(bus, 1)
    expect(await join()).toMatchObject({ count: 3, ids: [3, 4] })
  })

  it.each<[string, SseOptions]>([
    ['view', { view: 'team' }],
    ['format', { format: (frame) => (frame.id === 2 ? undefined : formatSseFrame(frame)) }],
  ])('gets the current state with a %s', async (_name, options) => {
    const { bus, join } = await afterFirstClient()
    publishNotes(bus, 2)
    expect((await join(options)).count).toBe(3)
  })

  it('gets the current state if the ring has lost an event since, without a resync', async () => {
    const { bus, join } = await afterFirstClient({ ringSize: 2 })
    publishNotes(bus, 2)
    expect((await join()).count).toBe(1)
    publishNotes(bus, 1)
    expect(await join()).toMatchObject({ count: 4, ids: [4] })
    expect(bus.diagnostics).toEqual([])
  })

  it.each([
    ['large', 'x'.repeat(10_001)],
    ['not serializable', 1n],
  ])('gets the current state if an event since is %s', async (_name, data) => {
    const { bus, join } = await afterFirstClient()
    bus.publish({ type: 'note', data })
    const { text, ...got } = await join()
    expect(got).toEqual({ count: 2, ids: [2] })
    expect(text).not.toContain('state_resync_required')
  })

  it('gets the current state if the projection has loaded it again', async () => {
    const { bus, join, snapshot } = await afterFirstClient()
    publishNotes(bus, 1)
    vi.spyOn(snapshot, 'ready', 'get').mockReturnValue(Promise.resolve())
    expect((await join()).count).toBe(2)
  })

  it('gets the current state if that is small', async () => {
    const { bus, join } = await afterFirstClient({}, '')
    publishNotes(bus, 1)
    expect((await join()).count).toBe(2)
  })

  it('gets the current state through a wrapper, whose history is unknown', async () => {
    const { bus, join } = await afterFirstClient()
    publishNotes(bus, 1)
    expect((await join({}, undefined, busLike(bus, {}))).count).toBe(2)
  })
})
