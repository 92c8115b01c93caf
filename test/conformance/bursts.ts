import { describe, expect, it, onTestFinished, vi } from 'vitest'
import type { LogBus, LogBusOptions } from '../../src/backends/log/index.ts'
import { range } from '../support/bus/frames.ts'
import { last, type Node, publish, publishTogether, replayedIds } from '../support/log/shared-bus.ts'
import { until } from '../support/until.ts'

/** Starts a backend, and returns a function that opens a node on its one log. */
export type Start = () => Promise<(options?: LogBusOptions) => Promise<Node>>

const BATCH = 500
const TIMEOUT_MS = 1000
const BATCH_MS = 400

export function fakeClock(): void {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
}

/** Makes each full batch take `BATCH_MS` on a fake clock, whatever the speed of the machine. */
function slowDown(bus: LogBus, duringBatch = () => {}): void {
  fakeClock()
  bus.subscribe({
    filter({ id }) {
      if (id % BATCH === 0) {
        queueMicrotask(duringBatch)
        vi.advanceTimersByTime(BATCH_MS)
      }
      return false
    },
  })
}

/** What every shared backend does with bulk work. For files that may fake the clock. */
export function describeBursts(name: string, start: Start): void {
  describe(`bursts on ${name}`, () => {
    it('a burst that outlasts timeoutMs is stored whole, and so is the end behind it', async () => {
      const open = await start()
      const one = await open({ timeoutMs: TIMEOUT_MS })
      slowDown(one.bus)
      const [events] = await Promise.all([publishTogether(one.bus, 10 * BATCH), one.bus.end()])
      expect(performance.now()).toBe(10 * BATCH_MS)
      expect(events.map(({ id, data }) => [id, data])).toEqual(range(1, 10 * BATCH).map((n) => [n, n]))
      expect([one.bus.ended, one.reports]).toEqual([true, []])
    })

    it('`close` waits for such a burst', async () => {
      const open = await start()
      const { bus } = await open({ timeoutMs: TIMEOUT_MS })
      fakeClock()
      for (const n of range(1, 10 * BATCH)) {
        const published = bus.publish({ type: 'tick' })
        if (n % BATCH === 0) void published.then(() => vi.advanceTimersByTime(BATCH_MS))
      }
      await bus.close()
      vi.useRealTimers()
      expect(await replayedIds((await open()).bus, { lastEventId: 0 })).toEqual(range(1, 10 * BATCH))
    })

    it('lasting overload fails the oldest publishes, keeps readers current, and is reported once', async () => {
      const open = await start()
      const one = await open({ timeoutMs: TIMEOUT_MS })
      const { bus } = one
      const outcomes: Promise<{ id?: number | undefined; waitedMs?: number; error?: Error }>[] = []
      let rounds = 12
      function produce(): void {
        for (const _ of range(1, rounds-- > 0 ? 3 * BATCH : 0)) {
          const at = performance.now()
          outcomes.push(
            bus.publish({ type: 'tick' }).then(
              (event) => ({ id: event?.id, waitedMs: performance.now() - at }),
              (error) => ({ error }),
            ),
          )
        }
      }
      slowDown(bus, produce)
      produce()
      await until(() => rounds < 0)
      const results = await Promise.all(outcomes)

      const stored = results.filter(({ id }) => id)
      const errors = new Set(results.flatMap(({ error }) => error ?? []))
      expect(stored.map(({ id }) => id)).toEqual(range(1, bus.lastEventId))
      expect(results.at(-1)?.id).toBe(bus.lastEventId)
      // Until the producer stops. Without a limit, the last of these would have waited three times `timeoutMs`.
      const waits = stored.slice(0, 12 * BATCH).map(({ waitedMs }) => waitedMs as number)
      expect(Math.max(...waits)).toBeLessThanOrEqual(TIMEOUT_MS + 3 * BATCH_MS)
      expect(errors.size).toBeGreaterThan(0)
      for (const error of errors) {
        expect(error).toMatchObject({ code: 'backend_unavailable' })
        expect((error.cause as Error).message).toContain('in groups')
      }
      expect(one.changes).toEqual(['backend_unavailable', 'backend_available'])
    })

    it('a call that blocks the event loop for longer than timeoutMs is no outage', async () => {
      const open = await start()
      const one = await open({ timeoutMs: TIMEOUT_MS })
      const { bus } = one
      await publish(bus, 1)
      const pending = Promise.all([publishTogether(bus, BATCH + 1), bus.catchUp()])
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * TIMEOUT_MS)
      const [events] = await pending
      expect([last(events).id, one.reports]).toEqual([BATCH + 2, []])
    })
  })
}
