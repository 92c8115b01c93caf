/* Options may be an instance of a class: its methods need their `this`, and a spread skips its methods and getters. */

/**
 * Reads an option, and binds it if it is a method of the class. A function from a field or a getter stays as it is: it may be
 * a filter with an index, a constructor, or a `fetch` that refuses another `this`.
 */
export function optionOf<Options extends object, Name extends keyof Options>(
  options: Options,
  name: Name,
): Options[Name] {
  const value = options[name]
  if (typeof value !== 'function') return value
  const own = Object.getOwnPropertyDescriptor
  let owner: object | null = options
  while (owner && !own(owner, name)) owner = Object.getPrototypeOf(owner)
  const isMethod = owner && own(owner, 'constructor') && own(owner, name)?.value
  return isMethod ? value.bind(options) : value
}

/** Returns options that can be spread without losing any that `known` names. */
export function plainOptions<Options extends object>(options: Options, known: object): Options {
  if (Object.getPrototypeOf(options) === Object.prototype) return options
  const plain = { ...options }
  for (const name of Object.keys(known) as (keyof Options)[]) {
    if (name in options) plain[name] = optionOf(options, name)
  }
  return plain
}
