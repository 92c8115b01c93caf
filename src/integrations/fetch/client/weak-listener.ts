let registry: FinalizationRegistry<() => void> | undefined

/**
 * Adds a listener that does not keep its target alive, and removes it when the target is collected. Callers may drop a response
 * unread, and nothing else reports that. Without weak references, as in React Native, it is an ordinary listener.
 *
 * `listen` and `callback` must not capture the target. The returned function removes the listener.
 */
export function listenWeakly<Target extends object, Result>(
  target: Target,
  listen: (listener: () => Result | undefined) => () => void,
  callback: (target: Target) => Result,
): () => void {
  if (typeof FinalizationRegistry === 'undefined') return listen(callback.bind(undefined, target))
  const reference = new WeakRef(target)
  const remove = listen(() => {
    const alive = reference.deref()
    return alive && callback(alive)
  })
  registry ??= new FinalizationRegistry((cleanup) => cleanup())
  registry.register(target, remove)
  return remove
}
