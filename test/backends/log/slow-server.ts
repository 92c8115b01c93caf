/** A server that stores one batch at a time. Its replies, announcements and reads have separate delays, so any can overtake another. */

import * as fc from 'fast-check'
import type { LogFollower, SharedLog } from '../../../src/backends/log/index.ts'

const listOf = <T>(...values: T[]) => fc.array(fc.constantFrom(...values), { minLength: 1, maxLength: 5 })
const delays = listOf(0, 1, 30, 150)

/** Each list is used in a cycle. */
export const timings = fc.record({
  batchMs: fc.constantFrom(1, 200, 600),
  replyMs: delays,
  announcementMs: delays,
  readMs: delays,
  /** The announcement of a large batch only says that the log has changed. */
  hasEntries: listOf(true, false),
  /** As on one connection. In a pool, reads can pass the batches. */
  readsWaitInLine: fc.boolean(),
})

export type Timing = typeof timings extends fc.Arbitrary<infer Value> ? Value : never

const sleep = (ms: number) => new Promise((resolve) => (ms > 0 ? setTimeout(resolve, ms) : resolve(ms)))

function cycle<T>(values: readonly T[]): () => T {
  let used = 0
  return () => values[used++ % values.length] as T
}

/** Returns a function that puts a log on this server. */
export function slowServer(timing: Timing): (log: SharedLog) => SharedLog {
  const failureDomain = {}
  const replyMs = cycle(timing.replyMs)
  const announcementMs = cycle(timing.announcementMs)
  const readMs = cycle(timing.readMs)
  const hasEntries = cycle(timing.hasEntries)
  let lastTurn: Promise<unknown> = Promise.resolve()

  function write<T>(apply: () => Promise<T>): Promise<T> {
    lastTurn = lastTurn.then(() => sleep(timing.batchMs))
    return lastTurn.then(apply).finally(() => sleep(replyMs()))
  }

  async function read<T>(apply: () => Promise<T>): Promise<T> {
    if (timing.readsWaitInLine) await lastTurn
    return apply().finally(() => sleep(readMs()))
  }

  const announce = (tell: () => void) => void sleep(announcementMs()).then(tell)
  const delayed = (follower: LogFollower): LogFollower => ({
    onEntries: (entries) =>
      announce(() => (hasEntries() ? follower.onEntries(entries) : follower.onChange())),
    onChange: () => announce(() => follower.onChange()),
    onBroadcast: (message) => follower.onBroadcast(message),
    onAvailable: () => follower.onAvailable(),
    onUnavailable: (error) => follower.onUnavailable(error),
  })

  return (shared) => {
    const log = shared as Required<SharedLog>
    return {
      ...log,
      failureDomain,
      watch: (follower) => log.watch(delayed(follower)),
      append: (...args) => write(() => log.append(...args)),
      appendWithKeys: (...args) => write(() => log.appendWithKeys(...args)),
      end: (...args) => write(() => log.end(...args)),
      sync: (...args) => read(() => log.sync(...args)),
      read: (...args) => read(() => log.read(...args)),
    }
  }
}
