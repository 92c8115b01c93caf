/*
 * Keeps state libraries from taking our instances for plain data. Vue's reactive Proxy could not reach their private fields, and Pinia's
 * `$patch` would merge two of them. A `Symbol.toStringTag` would stop both, but also the automocks of Jest and Vitest.
 */

const views = /* @__PURE__ */ new WeakMap<object, object>()

/** Called by the constructor, since a declared member would change the public types, and a static block would prevent tree shaking. */
export function markOpaque(instance: object): void {
  if ('__v_skip' in instance) return
  const prototype = Object.getPrototypeOf(instance)
  defineHidden(prototype, '__v_skip', true)
  // Pinia replaces what has a `toJSON`.
  if (!('toJSON' in prototype)) defineHidden(prototype, 'toJSON', toJSON)
}

/**
 * Returns what would be serialized without it. Not `this`, which test snapshots print as a cycle, and not a new object each time, in which
 * loggers would miss a real one.
 */
function toJSON(this: object): object {
  const view = views.get(this) ?? {}
  views.set(this, view)
  for (const name of Object.keys(view)) Reflect.deleteProperty(view, name)
  // Snapshots print its name.
  defineHidden(view, 'constructor', this.constructor)
  return Object.assign(view, this)
}

function defineHidden(object: object, name: string, value: unknown): void {
  Reflect.defineProperty(object, name, { value, configurable: true, writable: true })
}
