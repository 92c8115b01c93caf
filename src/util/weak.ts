/*
 * Weak references, where the runtime has them. Never poll one to find out whether it is dead: a `deref()` during V8's incremental
 * marking keeps the target alive until the next major collection.
 */

export type Weak<T extends object> = Pick<WeakRef<T>, 'deref'>

/** A strong reference in a runtime without `WeakRef`. */
export function weakly<T extends object>(target: T): Weak<T> {
  return typeof WeakRef === 'function' ? new WeakRef(target) : { deref: () => target }
}

export function createFinalizer<Held>(cleanUp: (held: Held) => void): FinalizationRegistry<Held> | undefined {
  return typeof FinalizationRegistry === 'function' ? new FinalizationRegistry(cleanUp) : undefined
}
