import { type AsyncContext, captureLastingContext } from '../../../util/async-context.ts'

/**
 * The context in which a built-in driver sends what no caller waits for. Timers and sockets keep the context of the request that
 * started them, whose trace would otherwise grow forever. Custom drivers stay out of it, since they may read the app's context.
 */
export const inBackground: AsyncContext = /* @__PURE__ */ captureLastingContext()
