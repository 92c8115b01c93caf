/* Explains the error of a callback that could not read its request's body. */

/** Runtimes give this error no code. */
const UNREADABLE = /unusable|already (been )?(used|read|consumed)/i

/** `wasUsed`: the body was gone before the callback ran. Returns undefined for an error that has another cause. */
export function consumedBodyHint(wasUsed: boolean, error: unknown): string | undefined {
  const { name, message } = Object(error) as Partial<Error>
  if (!wasUsed || name !== 'TypeError' || !UNREADABLE.test(`${message}`)) return undefined
  return 'middleware has read the request body. In Node, it must store the body in req.body. Fetch middleware must read request.clone()'
}
