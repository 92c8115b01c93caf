import type { LogBus } from '../../src/backends/log/index.ts'
import { AwaitService, handleEvents } from '../../src/extensions/router/index.ts'
import { createProjection } from '../../src/extensions/state/index.ts'
import { type BusLike, followBus } from '../../src/index.ts'
import { expectNoLeftovers } from '../support/leftovers.ts'

/** Reads one new event in every way that a bus offers, and leaves. `signal` outlives the readers. */
export async function readOnce(bus: BusLike, signal: AbortSignal): Promise<void> {
  const { lastEventId, epoch } = bus
  const subscriptions = [{}, { lastEventId, epoch }, { filter: () => true }].map((options) =>
    bus.subscribe({ ...options, signal }),
  )
  const follower = followBus(bus, { signal })
  const followed = follower.next()
  const handler = handleEvents(bus, { type: 'said.*', signal }, () => {})
  const replies = new AwaitService(bus)
  const waiter = replies.prepare({ type: 'said.hello', timeoutMs: 60_000 })
  const projection = createProjection(bus, {
    initial: 0,
    reduce: (count) => count + 1,
    load: () => ({ data: 0, lastEventId, epoch }),
  })
  await bus.publish({ type: 'said.hello' })
  await Promise.all([...subscriptions.map((one) => one.next()), followed, waiter.wait(), projection.ready])
  await Promise.all([
    ...subscriptions.map((one) => one.return()),
    follower.return?.(),
    handler.close(),
    projection.close(),
  ])
}

/** Opens, uses and closes rooms of a shared backend, while another bus keeps the connections open. */
export async function expectRoomsLeaveNothing(
  open: (options: { key: string; ttlMs: number; checkIntervalMs: number }) => Promise<LogBus>,
  untilQuiet?: () => Promise<unknown>,
): Promise<void> {
  const { signal } = new AbortController()
  // Checks have random delays, and Node keeps a list for each delay until it has passed.
  const openRoom = (key: string) => open({ key, ttlMs: 600_000, checkIntervalMs: Infinity })
  const lobby = await openRoom('lobby')
  lobby.subscribe({ filter: () => false })
  async function useRoom(round: number) {
    const room = await openRoom(`room ${round}`)
    await readOnce(room, signal)
    await room.close()
  }
  await expectNoLeftovers(useRoom, { settle: () => lobby.catchUp().then(untilQuiet) })
  await lobby.close()
}
