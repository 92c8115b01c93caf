// Manual: docs/guides/live-state.md
import { formatCursor } from 'resumable-bus/last-event-id'
import { createStore, type Projection } from 'resumable-bus/state'

/** On the server: send this with the page, as JSON. */
export async function takeState<State>(projection: Projection<State>) {
  await projection.ready
  const { value, lastEventId, epoch } = projection
  return { initial: value, lastEventId: formatCursor({ id: lastEventId, epoch }) }
}

/** On both sides: create the store from that JSON and your reducer. */
export function storeOf<State, Event>(
  taken: { initial: State; lastEventId: string },
  reduce: (state: State, event: Event) => State,
) {
  return createStore('/events', { ...taken, reduce, lazy: true })
}
