/**
 * Freezes a state with everything in it, so that a reducer that writes to the state it was given throws. Otherwise it would
 * change the state unnoticed. Freezes what JSON is made of: arrays and plain objects.
 */
export function freezeState<State>(state: State): State {
  // Not recursive: a state that was parsed from JSON may have any depth.
  const pending: unknown[] = [state]
  while (pending.length > 0) {
    const value = pending.pop()
    if (!isPlain(value) || Object.isFrozen(value)) continue
    for (const child of Object.values(Object.freeze(value))) pending.push(child)
  }
  return state
}

function isPlain(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false
  const prototype = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null || Array.isArray(value)
}
