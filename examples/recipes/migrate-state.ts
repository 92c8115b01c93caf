// Manual: docs/guides/snapshots.md
import type { BusLike } from 'resumable-bus'
import { createProjection } from 'resumable-bus/state'

type Running = Record<string, { title: string; percent: number }>
type Jobs = { running: Running; failed: number }
declare const oldJobs: { initial: Running; reduce(state: Running, event: object): Running }
declare const jobs: { initial: Jobs; reduce(state: Jobs, event: object): Jobs }

export function projectJobs(bus: BusLike) {
  return createProjection(bus, {
    ...jobs,
    storeAs: 'jobs-2',
    async load() {
      const old = createProjection(bus, { ...oldJobs, storeAs: 'jobs' })
      await old.ready
      const { value, lastEventId, epoch } = old
      old.close()
      return { data: { running: value, failed: 0 }, lastEventId, epoch }
    },
  })
}
