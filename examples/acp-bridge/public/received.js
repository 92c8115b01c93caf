/** Counts the messages that the page has handled, and which of them were replayed after a disconnect. For display only. */
export function createReceived() {
  let updates = 0
  let replayed = 0
  let isReplaying = false
  /** Messages of the running replay that have reached the page. */
  let seen = 0
  /** Messages of a complete replay that have not reached the page yet. They are still in the client's stream. */
  let outstanding = 0
  const isInReplay = () => isReplaying || outstanding > 0

  return {
    get updates() {
      return updates
    },
    get replayed() {
      return replayed
    },
    /** Whether the next message belongs to a replay. */
    isInReplay,
    replayStarted() {
      isReplaying = true
      seen = 0
    },
    /** The network has brought the last of `count` replayed messages. */
    replayEnded(count) {
      isReplaying = false
      outstanding = count - seen
    },
    /** Counts a message. Returns whether it was the last of a replay. */
    add({ method }) {
      if (method === 'session/update') updates += 1
      if (!isInReplay()) return false
      replayed += 1
      if (isReplaying) seen += 1
      else outstanding -= 1
      return !isInReplay()
    },
  }
}
