/** The callbacks of each signal that has any. */
const callbacksOf = /* @__PURE__ */ new WeakMap<EventTarget, Set<() => void>>()

/**
 * Calls back once when the signal aborts, or at once where it has already. `callback` must not throw, and no other call may
 * have passed the same function for this signal.
 *
 * All callbacks of a signal share one listener: one shutdown signal may end thousands of streams, and Node warns of a leak
 * at the eleventh listener. The returned function withdraws the callback; the listener goes with the last one.
 */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (!signal) return () => {}
  if (signal.aborted) {
    callback()
    return () => {}
  }
  let callbacks = callbacksOf.get(signal)
  if (!callbacks) {
    callbacks = new Set()
    callbacksOf.set(signal, callbacks)
    signal.addEventListener('abort', callAll)
  }
  callbacks.add(callback)
  return () => {
    if (callbacks.delete(callback) && callbacks.size === 0) stopListening(signal)
  }
}

function callAll({ target }: Event): void {
  const callbacks = callbacksOf.get(target as EventTarget)
  stopListening(target as EventTarget)
  for (const callback of callbacks ?? []) callback()
}

function stopListening(signal: EventTarget): void {
  callbacksOf.delete(signal)
  signal.removeEventListener('abort', callAll)
}
