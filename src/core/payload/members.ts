export type Members = Readonly<Record<string, unknown>>

/**
 * The object from which an event gets its members besides `type` and `data`. For an instance of a class, that is the result of its
 * `toJSON`, since an ORM's row has every column among its own properties, including the hidden ones. Throws what `toJSON` throws.
 */
export function membersOf(event: object): Members {
  const toJSON = 'toJSON' in event && !isPlain(event) && event.toJSON
  if (typeof toJSON !== 'function') return event as Members
  const json = toJSON.call(event, '')
  return typeof json === 'object' && json !== null && !Array.isArray(json) ? json : {}
}

/** Also true for the objects of another realm, as under Jest. */
export function isPlain(object: object): boolean {
  const prototype = Object.getPrototypeOf(object)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}
