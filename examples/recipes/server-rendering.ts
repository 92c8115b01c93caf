// Manual: docs/guides/live-state.md
import { formatCursor } from 'resumable-bus/last-event-id'
import { createStore, type Projection } from 'resumable-bus/state'

type Jobs = Record<string, { title: string; percent: number }>
declare const jobs: { initial: Jobs; reduce(state: Jobs, event: object): Jobs }
declare const projection: Projection<Jobs>

/** On the server: send this with the page, as JSON. */
export async function takeState() {
  await projection.ready
  const { value, lastEventId, epoch } = projection
  return { initial: value, lastEventId: formatCursor({ id: lastEventId, epoch }) }
}

/** On both sides: create the store from that JSON. */
export const storeOf = (taken: Awaited<ReturnType<typeof takeState>>) =>
  createStore('/events', { ...jobs, ...taken, lazy: true })
