/* What the body of a `Response` tells `toNodeHandler`. The symbols are global, since the two may come from different bundles. */

/** The body ended because its bus was closed. */
export const ENDED_BY_SHUTDOWN: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.endedByShutdown')

/** The response is short, and should say that its connection closes: see `SseAnswer.isSentAway`. */
export const LAST_ON_CONNECTION: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.lastOnConnection')

/** The client should not reuse its connection: see `BytePump.sendAway`. */
const SENT_AWAY: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.sentAway')
const ON_SENT_AWAY: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.onSentAway')

/** The body yields to the event loop during a replay, so its reader need not. That would hold back live events too. */
export const SELF_PACED: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.selfPaced')

export function markBody(body: ReadableStream, mark: symbol): void {
  Object.defineProperty(body, mark, { value: true })
}

export function markSentAway(body: ReadableStream): void {
  markBody(body, SENT_AWAY)
  Reflect.get(body, ON_SENT_AWAY)?.()
}

/** Calls back at once if the body is marked already. */
export function onSentAway(body: ReadableStream, callback: () => void): void {
  if (SENT_AWAY in body) callback()
  else Reflect.defineProperty(body, ON_SENT_AWAY, { value: callback })
}
