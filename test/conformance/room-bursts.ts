import { describe, expect, it, onTestFinished, vi } from 'vitest'
import type { LogBusOptions } from '../../src/backends/log/index.ts'
import { outcomeOf } from '../backends/log/scripted-log.ts'
import { range } from '../support/bus/frames.ts'
import type { Node } from '../support/log/shared-bus.ts'
import { meteredProxy } from '../support/network/metered-proxy.ts'
import { settle, until } from '../support/until.ts'
import { fakeClock } from './bursts.ts'

interface Site {
  /** Starts a server, and returns its port. */
  start(): Promise<number>
  /** Returns a function that opens buses on shared connections to this port. */
  connect(port: number): (options: LogBusOptions & { key: string }) => Promise<Node>
}

const ROOMS = 20
const EVENT = { type: 'report', data: 'x'.repeat(40_000) }
/** An event and what goes with it. */
const REQUEST_BYTES = 44_000
const ROOM_MS = 1500

/** What every backend does with a burst over many rooms. For files that may fake the clock. */
export function describeRoomBursts(name: string, site: Site): void {
  async function scene() {
    const proxy = await meteredProxy(await site.start())
    const open = site.connect(proxy.port)
    const rooms: Node[] = []
    for (const n of range(1, ROOMS)) rooms.push(await open({ key: `room:${n}`, checkIntervalMs: Infinity }))
    const impatient = await open({ key: 'impatient', timeoutMs: 3000, checkIntervalMs: Infinity })
    // Fills the pool, since the link would carry later requests ahead of one that has to connect first.
    await Promise.all(rooms.map(({ bus }) => bus.catchUp()))
    onTestFinished(() => proxy.allow(Infinity))
    fakeClock()
    proxy.hold()
    const outcomes = rooms.map(({ bus }) => outcomeOf(bus.publish(EVENT)))

    /** Lets the link carry one event in every `ROOM_MS`, until this many have settled. */
    async function carry(count: number): Promise<void> {
      // Requests on several connections are interleaved.
      proxy.allow(2 * REQUEST_BYTES)
      for (const n of range(1, count)) {
        proxy.allow(REQUEST_BYTES)
        await until(() => outcomes.filter(({ value, error }) => value ?? error).length >= n)
        // The fake clock must not run away from one server process that is descheduled for a moment.
        await until(() => !proxy.isServerBusy)
        await vi.advanceTimersByTimeAsync(ROOM_MS)
      }
    }
    return { proxy, rooms, impatient, outcomes, carry }
  }

  describe(`a burst over many rooms on ${name}`, () => {
    it('is stored whole although it outlasts timeoutMs, and so are the ends behind it', async () => {
      const { proxy, rooms, outcomes, carry } = await scene()
      const ends = Promise.all(rooms.slice(-2).map(({ bus }) => bus.end()))
      await carry(ROOMS - 4)
      proxy.allow(Infinity)
      await Promise.all([ends, ...rooms.map(({ bus }) => bus.close())])
      expect(outcomes).toMatchObject(rooms.map(() => ({ value: { id: 1 } })))
      expect(rooms.flatMap(({ reports }) => reports)).toEqual([])
    })

    it('is no outage for a bus whose sync waits behind it', async () => {
      const { proxy, rooms, carry } = await scene()
      await vi.advanceTimersByTimeAsync(0)
      const { bus, reports } = rooms[0] as Node
      const replay = bus.subscribe({ lastEventId: 0 }).next()
      await carry(ROOMS - 4)
      proxy.allow(Infinity)
      expect([await replay, reports]).toMatchObject([{ done: false }, []])
    })

    it('does not extend the timeout of a bus with another timeoutMs', async () => {
      const { impatient, carry } = await scene()
      await vi.advanceTimersByTimeAsync(0)
      const published = outcomeOf(impatient.bus.publish(EVENT))
      await carry(3000 / ROOM_MS)
      expect(published.error).toMatchObject({ code: 'backend_unavailable' })
    })

    it('fails once the backend stops storing its batches', async () => {
      const { proxy, outcomes, carry } = await scene()
      await carry(10)
      expect(outcomes.filter(({ error }) => error)).toEqual([])
      proxy.stall()
      await settle()
      await vi.advanceTimersByTimeAsync(10_000)
      expect(outcomes.at(-1)?.error).toMatchObject({ code: 'backend_unavailable' })
    })
  })
}
