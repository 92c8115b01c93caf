/* What the body of a `Response` tells `toNodeHandler`. The symbols are global, since the two may come from different bundles. */

import type { Setback } from './setback.ts'

/** The body ended because its bus was closed. */
export const ENDED_BY_SHUTDOWN: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.endedByShutdown')

/** The response is short, and should say that its connection closes: see `SseAnswer.setback`. */
const LAST_ON_CONNECTION: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.lastOnConnection')

/** The client should not reuse its connection: see `BytePump.sendAway`. */
const SENT_AWAY: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.sentAway')
const ON_SENT_AWAY: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.onSentAway')

/** The body yields to the event loop during a replay, so its reader need not. That would hold back live events too. */
export const SELF_PACED: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.selfPaced')

/** Set by the reader: it neither changes nor transfers its chunks, so the body need not copy the bytes that streams share. */
export const READ_ONLY: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.readOnly')

export function markBody(body: ReadableStream | Response, mark: symbol, value: unknown = true): void {
  Object.defineProperty(body, mark, { value, configurable: true })
}

/** Marks both, since middleware may put the body into a new response, and `clone` gives the response a new body. */
export function withSetback(response: Response, setback: Setback | undefined): Response {
  if (!setback || !response.body) return response
  for (const part of [response, response.body]) markBody(part, LAST_ON_CONNECTION, setback)
  return response
}

export function initialSetback(response: Response): Setback | undefined {
  return Reflect.get(response, LAST_ON_CONNECTION) ?? Reflect.get(response.body ?? {}, LAST_ON_CONNECTION)
}

export function markSentAway(body: ReadableStream, setback: Setback): void {
  markBody(body, SENT_AWAY, setback)
  Reflect.get(body, ON_SENT_AWAY)?.(setback)
}

/** Also calls back at once if the body is marked already. */
export function onSentAway(body: ReadableStream, callback: (setback: Setback) => void): void {
  if (SENT_AWAY in body) callback(Reflect.get(body, SENT_AWAY))
  Reflect.defineProperty(body, ON_SENT_AWAY, { value: callback })
}
