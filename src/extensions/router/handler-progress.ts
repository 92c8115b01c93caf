/* What `waitForHandlers` reads of a router or a handler, which may come from another bundle of the package. */

import type { BusLike } from '../../core/api/bus-like.ts'

export interface HandlerProgress {
  readonly bus: BusLike
  /** It was stopped or has failed, so it may have discarded events. The end of its bus does not count. */
  readonly isStopped: boolean
  /** A call is running, or an event is ready for one. */
  readonly isBusy: boolean
  /** Events of a shared log are still being read for it. If none of them matches, no listener is called at the end. */
  readonly isReplaying: boolean
  /** Calls back after it has handled events, finished a call or stopped. Returns a function that removes the listener. */
  onChange(listener: () => void): () => void
}

const PROGRESS: unique symbol = /* @__PURE__ */ Symbol.for('resumable-bus.handler-progress')

/** Behind a function, which a reactive Proxy leaves as it is. */
export function attachProgress<Owner extends object>(owner: Owner, progress: HandlerProgress): Owner {
  return Object.defineProperty(owner, PROGRESS, { value: () => progress, configurable: true })
}

export function progressOf(owner: unknown): HandlerProgress | undefined {
  return (owner as { [PROGRESS]?: () => HandlerProgress } | null | undefined)?.[PROGRESS]?.()
}
