/** The package's store. The stream brings the server's state first, and then each event that changes it. */
import { createStore } from '/dist/state.js'
import { counts, cursorOf } from './reducer.js'
import { seconds } from './text.js'

const PHASES = { connecting: 'connecting', live: 'live', reconnecting: 'lost', closed: 'lost' }

/**
 * @param {string} url
 * @param {{ onState(state), onEvent(event, cursor: string), onOpen(resumedFrom: string | undefined),
 *   onLost(cursor: string, retry), onChange() }} handlers `onState` is told when the state came from the server.
 */
export function openStore(url, handlers) {
  let seen = counts.initial
  let isLost = false
  /** The last one, as `onRetry` tells it, and when it is due. */
  let retry
  let dueAt = 0
  let reconnects = 0

  /** A state that no event has made is the server's. */
  function look(state) {
    if (state !== seen) handlers.onState(state)
    seen = state
  }

  const store = createStore(url, {
    initial: counts.initial,
    // The page lists each event beside the state, so this one hands them on. Others need `counts.reduce` alone.
    reduce(state, event) {
      look(state)
      seen = counts.reduce(state, event)
      handlers.onEvent(event, cursorOf(seen))
      return seen
    },
    onOpen({ cursor }) {
      isLost = false
      handlers.onOpen(cursor)
    },
    onRetry(told) {
      retry = told
      dueAt = performance.now() + told.delayMs
      reconnects += 1
      // Further failures of the same outage bring nothing new.
      if (!isLost) handlers.onLost(cursorOf(seen), told)
      isLost = true
    },
  })
  store.subscribe(() => {
    look(store.getSnapshot())
    handlers.onChange()
  })

  return {
    get waiting() {
      if (retry === undefined) return 'Reconnecting with its cursor.'
      const left = Math.max(0, dueAt - performance.now())
      return `Attempt ${retry.attempt} in ${seconds(left)}, with its cursor.`
    },
    /** `connecting`, `live` or `lost`. */
    get phase() {
      return PHASES[store.status]
    },
    get cursor() {
      return cursorOf(seen)
    },
    get state() {
      return store.getSnapshot()
    },
    get figures() {
      return { reconnects, retry }
    },
  }
}
