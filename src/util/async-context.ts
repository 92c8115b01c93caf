/*
 * Runs users' callbacks in the async context of the call that registered them. Otherwise a callback that reads the current user
 * from `AsyncLocalStorage` would see whoever published the event.
 *
 * The runtime's facility is looked up at run time, so nothing here imports Node. Without one, callbacks run in their caller's
 * context.
 */

import { builtinModule } from './builtin-module.ts'

/** Calls `callback` in a captured context, and returns its result. */
export type AsyncContext = <Args extends unknown[], Result>(
  callback: (...args: Args) => Result,
  ...args: Args
) => Result

interface AsyncResource {
  runInAsyncScope(callback: unknown, self: unknown, ...args: unknown[]): never
  emitDestroy?(): void
}

interface AsyncHooks {
  readonly AsyncResource?: new (type: string) => AsyncResource
}

interface Runtime {
  /** A global in the edge runtime of Next.js. */
  readonly AsyncLocalStorage?: { snapshot?(): AsyncContext }
}

let capture: (() => AsyncResource | undefined) | undefined

/** Stays in the caller's context. */
export const callDirectly: AsyncContext = (callback, ...args) => callback(...args)

/** Outside a Durable Object, Cloudflare Workers refuse to enter the context of another request. The error has no code. */
const REFUSAL = 'Cannot call this AsyncLocalStorage bound function'

function contextOf(resource: AsyncResource | undefined): AsyncContext {
  if (!resource) return callDirectly
  return (callback, ...args) => {
    try {
      return resource.runInAsyncScope(callback, undefined, ...args)
    } catch (error) {
      if (error instanceof Error && error.message.startsWith(REFUSAL)) return callback(...args)
      throw error
    }
  }
}

function findCapture(): () => AsyncResource | undefined {
  const runtime = globalThis as Runtime
  // Not `AsyncLocalStorage.snapshot()`, which takes twenty times as long.
  const Resource = builtinModule<AsyncHooks>('async_hooks')?.AsyncResource
  if (Resource) return () => new Resource('resumable-bus')
  const snapshot = runtime.AsyncLocalStorage?.snapshot?.bind(runtime.AsyncLocalStorage)
  if (!snapshot) return () => undefined
  return () => {
    const enter = snapshot()
    return {
      runInAsyncScope: (callback, _, ...args) => enter<unknown[], never>(callback as never, ...args),
    }
  }
}

/** The caller's async context. It stays in memory for as long as the result does. */
export function captureContext(): AsyncContext {
  capture ??= findCapture()
  return contextOf(capture())
}

/** Like `captureContext`, for a context that is never released. Test runners do not report it as a leak. */
export function captureLastingContext(): AsyncContext {
  const resource = findCapture()()
  resource?.emitDestroy?.()
  return contextOf(resource)
}

/** Returns a function that calls `callback` in the caller's async context, or undefined if there is no callback. */
export function bindContext<Callback extends ((...args: never[]) => unknown) | undefined>(
  callback: Callback,
): Callback {
  if (callback === undefined) return callback
  const context = captureContext()
  return ((...args: never[]) => context(callback, ...args)) as Callback
}
