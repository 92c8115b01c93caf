/* Lets the body of a `Response` tell `toNodeHandler` that it ended because its bus was closed, as at a shutdown. */

/** In the global registry, so that the body and the handler may come from different bundles. */
const ENDED_BY_SHUTDOWN = /* @__PURE__ */ Symbol.for('resumable-bus.endedByShutdown')

export function markEndedByShutdown(body: ReadableStream): void {
  Object.defineProperty(body, ENDED_BY_SHUTDOWN, { value: true })
}

export function hasEndedByShutdown(body: ReadableStream): boolean {
  return ENDED_BY_SHUTDOWN in body
}
