interface Listener {
  readonly onValue: (value: never) => void
  readonly onError: (error: unknown) => void
}

const listenersOf = /* @__PURE__ */ new WeakMap<object, Set<Listener>>()

/**
 * Like `then`, but the returned function withdraws the callbacks. They must not throw, and may run in another caller's async
 * context.
 *
 * All callers share one reaction, since a reaction cannot be removed: during an outage, every request may wait for the same
 * promise of a bus or a state.
 */
export function onSettled<T>(
  promise: PromiseLike<T>,
  onValue: (value: T) => void,
  onError: (error: unknown) => void,
): () => void {
  const listeners = listenersOf.get(promise) ?? listenTo(promise)
  const listener = { onValue, onError }
  listeners.add(listener)
  return () => void listeners.delete(listener)
}

function listenTo(promise: PromiseLike<unknown>): Set<Listener> {
  const listeners = new Set<Listener>()
  const notify = (callback: keyof Listener) => (result: unknown) => {
    listenersOf.delete(promise)
    for (const listener of listeners) listener[callback](result as never)
  }
  listenersOf.set(promise, listeners)
  Promise.resolve(promise).then(notify('onValue'), notify('onError'))
  return listeners
}
