/**
 * Gives a class a `Symbol.toStringTag`, as the platform's classes have. Vue then leaves its instances alone, whereas a reactive Proxy
 * could not reach their private fields.
 *
 * Called by the constructor, since a declared member would change the public types, and a static block would prevent tree shaking.
 */
export function tagClass({ prototype }: { readonly prototype: object }, value: string): void {
  if (!Symbol.toStringTag || Object.hasOwn(prototype, Symbol.toStringTag)) return
  Reflect.defineProperty(prototype, Symbol.toStringTag, { value, configurable: true, writable: true })
}
