// Manual: docs/guides/snapshots.md
import type { BusLike } from 'resumable-bus'
import { createProjection } from 'resumable-bus/state'

type Running = Record<string, { title: string; percent: number }>
type Jobs = { running: Running; failed: number }
type Definition<State> = { initial: State; reduce(state: State, event: object): State }

export function projectJobs(bus: BusLike, jobs: Definition<Jobs>, oldJobs: Definition<Running>) {
  return createProjection(bus, {
    ...jobs,
    storeAs: 'jobs-2',
    async load() {
      // If the old projection had a load, pass that one.
      const old = createProjection(bus, { ...oldJobs, storeAs: 'jobs', load: () => null })
      await old.ready.finally(() => old.close())
      const { value, lastEventId, epoch } = old
      return { data: { running: value, failed: 0 }, lastEventId, epoch }
    },
  })
}
