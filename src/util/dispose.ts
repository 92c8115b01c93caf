/*
 * The symbols of `using` and `await using`. Where the runtime has none, the method gets a private symbol. Without that
 * fallback it would be called `undefined`.
 */

export const dispose: typeof Symbol.dispose = Symbol.dispose ?? (Symbol() as never)

export const asyncDispose: typeof Symbol.asyncDispose = Symbol.asyncDispose ?? (Symbol() as never)
