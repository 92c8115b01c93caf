import { captureContext } from './async-context.ts'
import { after } from './timer.ts'

/** No API creates an empty context, so this is the one in which the package was loaded. */
const outsideRequests = /* @__PURE__ */ captureContext()

/** Like `after`, for a timer that outlives its request. It does not keep the caller's async context in memory, nor run in it. */
export function afterDetached(ms: number, callback: () => void): () => void {
  return outsideRequests(after, ms, callback)
}
