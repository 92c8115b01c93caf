/** What happens to a stream, in plain words: `{ kind, title, text, frame? }`. */
import { counted } from './text.js'

const idOf = (cursor) => cursor.slice(cursor.lastIndexOf(':') + 1)

export const opened = () => ({
  kind: 'note',
  title: 'Connected',
  text: 'There was no cursor yet, so all retained events were requested.',
})

/** `toldWhy`: a frame right before has said why. */
export const lost = (cursor, toldWhy, next) => ({
  kind: 'cut',
  title: toldWhy ? 'The stream ended' : 'Connection lost',
  text: `${cursor ? `The last event ID is ${idOf(cursor)}. ` : ''}${next}`,
})

export const reconnected = (cursor) => ({
  kind: 'note',
  title: 'Connected',
  text: `Sent Last-Event-ID: ${cursor}`,
})

export const gaveUp = () => ({
  kind: 'error',
  title: 'The browser gave up',
  text: 'The response was not an event stream. This page opens a new one at its cursor.',
})

/** The store has connected. */
export const asked = (cursor) =>
  cursor === undefined
    ? { kind: 'note', title: 'Connected', text: 'There was no cursor, so the server sends its state first.' }
    : reconnected(cursor)

export const stateCame = ({ lastId, total }) => ({
  kind: 'resync',
  name: 'state_came',
  title: 'Snapshot received',
  text: `It counts ${counted(total, 'event')} up to ${lastId}. The events after that are applied to it.`,
})

export const pressed = {
  cut: {
    kind: 'action',
    title: 'You disconnected',
    text: 'New events are retained in the ring buffer.',
  },
  silence: {
    kind: 'action',
    title: 'You stalled the network',
    text: 'Both sockets stay open, but no data gets through. New connections work.',
  },
  burst: { kind: 'action', title: 'You published a burst', text: '1,000 events at once.' },
  leave: {
    kind: 'action',
    title: 'You went offline',
    text: 'Events are published until the ring buffer overflows.',
  },
  repeat: {
    kind: 'action',
    title: 'You sent duplicates',
    text: 'The server resends the last five events on both streams.',
  },
  restart: { kind: 'action', title: 'You restarted the bus', text: 'All existing cursors are now invalid.' },
}

export const cameTwice = (text) => ({ kind: 'warning', name: 'duplicate', title: 'Duplicate event', text })

export const disagreement = (text) => ({ kind: 'error', title: 'Delivery guarantee violated', text })

/** One control frame as a mark. `gone`: how many events the frame says are gone, where that is known. */
export function ofFrame(frame, gone) {
  const describe = DESCRIPTIONS[frame.type]
  return { ...describe(frame.data, gone), name: frame.type, frame }
}

const DESCRIPTIONS = {
  replay_complete: ({ replayedCount, lastReplayedEventId }) => ({
    kind: 'replay',
    title: replayedCount === 0 ? 'Nothing to replay' : `Replayed ${counted(replayedCount, 'event')}`,
    text:
      replayedCount === 0
        ? 'The cursor is at the head. From here on the stream is live.'
        : `Up to ${lastReplayedEventId}, each once and in order. From here on the stream is live.`,
  }),

  slow_client_warning: ({ queueSize, maxQueued }) => ({
    kind: 'warning',
    title: 'Slow-client warning',
    text: `${queueSize} of ${maxQueued} events were waiting, 75\u00a0% of the limit. The warning is re-armed when the backlog falls to 37.5\u00a0%.`,
  }),

  client_evicted: ({ queueSize, maxQueued, droppedAfter }) => ({
    kind: 'evicted',
    title: 'Evicted',
    text: `The queue was full (${queueSize} of ${maxQueued}) and the next event did not fit. Resuming after ${droppedAfter} leaves no gap.`,
  }),

  state_resync_required: ({ reason, earliestAvailableId, lastDeliveredId, detail }, gone) => {
    const from = earliestAvailableId
    if (reason === 'ring_evicted') {
      return {
        kind: 'resync',
        title: `Resync: ${gone === undefined ? 'events are' : `${counted(gone, 'event is', 'events are')}`} gone`,
        text: `The ring has moved past ${lastDeliveredId}; it begins at ${from} now.`,
      }
    }
    return {
      kind: 'resync',
      title: reason === 'epoch_reset' ? 'Resync: a new epoch' : `Resync: ${reason}`,
      text: `${detail === 'epoch_mismatch' ? 'The cursor belongs to another bus. ' : ''}The stream continues from ${from}.`,
    }
  },

  stream_error: ({ error, code }) => ({
    kind: 'error',
    title: `The server ended the stream: ${code}`,
    text: error,
  }),
}
