// recover.ts
// Manual: docs/guides/snapshots.md
import { createProjection } from 'resumable-bus/state'
import { bus } from './bus.ts'
import { jobs } from './jobs.ts'

const options = { ...jobs, storeAs: 'jobs' } // as on the servers, but without load

async function skipGap() {
  if (bus.earliestAvailableId === 1) return 'This log has dropped no events.'
  const old = createProjection(bus, options)
  const error = await old.ready.catch((error) => error)
  old.close()
  if (!error) return 'The state is healthy.'
  if (error.code !== 'snapshot_too_old') throw error
  if (old.lastEventId === 0) throw new Error('there is no stored state to recover')

  const state = { data: old.value, lastEventId: bus.earliestAvailableId - 1, epoch: old.epoch }
  await createProjection(bus, { ...options, load: () => state }).ready
  return `Skipped events ${old.lastEventId + 1} to ${state.lastEventId}.`
}

console.log(await skipGap().finally(() => bus.close())) // closing stores the state
