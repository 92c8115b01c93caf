/* What the body of a `Response` tells `toNodeHandler`. The symbols are global, since the two may come from different bundles. */

/** The body ended because its bus was closed. */
export const ENDED_BY_SHUTDOWN: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.endedByShutdown')

/** The body yields to the event loop during a replay, so its reader need not. That would hold back live events too. */
export const SELF_PACED: symbol = /* @__PURE__ */ Symbol.for('resumable-bus.selfPaced')

export function markBody(body: ReadableStream, mark: symbol): void {
  Object.defineProperty(body, mark, { value: true })
}
