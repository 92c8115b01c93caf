/** What a person should know about the connection at this moment, in the order in which it matters. */
import { parts } from './ledger.js'
import { counted } from './text.js'

/** What becomes of a path that died, by reader. */
const SILENT = {
  eventsource: 'No data gets through, and the browser will never notice. Click Disconnect to recover.',
  store: 'No data gets through. The client notices when the heartbeats have stopped, within 20 s.',
}

/**
 * `{ state, name, text }` of one reader's stream. `waiting` says what it does between two connections. `stats` is the
 * server's last answer: undefined before the first one, null while it does not answer.
 */
export function stateOf({ reader, phase, cursor, waiting }, stats) {
  if (stats === null) return say('lost', 'No server', `The demo server is not responding. ${waiting}`)
  if (phase === 'connecting') return say('connecting', 'Connecting', 'Opening the stream.')
  if (phase === 'lost') {
    if (!stats?.away.includes(reader) || cursor === undefined) return say('lost', 'Reconnecting', waiting)
    const { ringSize, lastEventId } = stats.bus
    const left = Math.max(0, parts(cursor).id + ringSize + 1 - lastEventId)
    return left > 0
      ? say('away', 'Offline', `${counted(left, 'more event')} until the ring has passed the cursor.`)
      : say('away', 'Going online', `The ring has passed the cursor. ${waiting}`)
  }
  if (stats?.silent.includes(reader)) return say('silent', 'Stalled', SILENT[reader])
  if (phase === 'replaying') {
    return say('replaying', 'Replaying', 'Missed events arrive first, in order.')
  }
  if (stats?.source.ended) return say('live', 'Live', 'Connected, but the input has ended.')
  return say('live', 'Live', 'Every event as it is published.')
}

const say = (state, name, text) => ({ state, name, text })
