/* Lets drivers share connections between clients that have the same settings. */

const serials = /* @__PURE__ */ new WeakMap<object, number>()
/** Never emptied: certificate authorities are public, and a process trusts few. */
const authoritySerials = /* @__PURE__ */ new Map<string, number>()
let lastSerial = 0

/**
 * Returns the same text for equal settings. Data compares by value. Functions, instances of classes and objects with methods
 * of a credentials provider compare by identity, since their behavior is unknown. Keys named `ignored` do not count.
 */
export function identityOfSettings(settings: unknown, ignored?: string): string {
  const comparable = (value: unknown): unknown => {
    if (Object(value) !== value) return value
    if (value instanceof Uint8Array) return value.join()
    if (Array.isArray(value)) return value.map(comparable)
    const object = value as object
    const isData = Object.getPrototypeOf(object) === Object.prototype
    // A provider's methods may depend on `this`.
    if (isData && !('credentials' in object || 'subscribe' in object)) {
      return Object.entries(object).flatMap(([name, part]) =>
        name === ignored ? [] : [name, comparable(name === 'ca' ? [part].flat().map(shortAuthority) : part)],
      )
    }
    return { serial: serialOf(object) }
  }
  return JSON.stringify(comparable(settings))
}

/** A bundle has hundreds of kilobytes, and every bus compares its settings at each failure. So it is read once, and a number stands for it. */
function shortAuthority(ca: unknown): unknown {
  if (ca instanceof Uint8Array) {
    if (!serials.has(ca)) serials.set(ca, shortAuthority(ca.join()) as number)
    return serials.get(ca)
  }
  if (typeof ca !== 'string') return ca
  if (!authoritySerials.has(ca)) authoritySerials.set(ca, ++lastSerial)
  return authoritySerials.get(ca)
}

/** Tells objects apart by identity. */
export function serialOf(object: object): number {
  if (!serials.has(object)) serials.set(object, ++lastSerial)
  return serials.get(object) as number
}

/**
 * False for settings that cannot be read, or that differ at every read, as behind some Proxies: a bus would move to new connections
 * without ever pausing.
 */
export function hasNewIdentity(known: string, read: () => string): boolean {
  try {
    const identity = read()
    return identity !== known && identity === read()
  } catch {
    return false
  }
}
