/** For a stream that brings events, and not the state that they belong to. */
export function noSnapshot(): Error {
  const message = 'the server sent no state: pass the snapshot option to serveSse or sseResponse'
  return Object.assign(new Error(message), { code: 'no_snapshot' })
}

/** For a store that ended before it had a state. */
export function endedEarly(): Error {
  return Object.assign(new Error('the stream ended before the state arrived'), { code: 'ended_early' })
}

/** For a projection whose state is stored nowhere, on a bus that outlives its process. */
export function notStored(): Error {
  const message =
    'a projection on this bus requires storeAs: once the oldest events are dropped, it can only start from a stored state. ' +
    'If the bus never drops events, pass a load function that returns null'
  return Object.assign(new Error(message), { code: 'state_not_stored' })
}

export function eventSkipped(id: number): Error {
  const message = `the projection skipped event ${id}: it is nested too deeply, or was stored without a type`
  return Object.assign(new Error(message), { code: 'event_skipped' })
}
