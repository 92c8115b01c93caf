import type { RequestBody } from './uploads.ts'
import { RUN_HEADER } from './wire.ts'

/**
 * Copies a request whose body has been read, with another signal. The copy has the members that the host and middleware have added,
 * and the class of the request, such as `NextRequest`, if that class can make a copy.
 *
 * It has no `Resumable-Run` header. If the handler forwarded that to another resumable endpoint, the body would get a second end
 * mark.
 */
export function copyRequest<Req extends Request>(
  request: Req,
  { bytes, wasUsed }: RequestBody,
  signal?: AbortSignal,
): Req {
  const init: RequestInit = signal ? { signal } : {}
  if (!/^(GET|HEAD)$/.test(request.method)) init.body = bytes
  const copy = construct(request, init)
  // Reading the copy must fail as reading the request would, and not yield an empty body.
  if (wasUsed) copy.body?.cancel().catch(() => {})
  for (const name of addedMembersOf(request)) copyMember(request, copy, name)
  copy.headers.delete(RUN_HEADER)
  return copy as Req
}

function construct(request: Request, init: RequestInit): Request {
  const Class: typeof Request = Object.getPrototypeOf(request).constructor
  const { url, method, headers, redirect } = request
  const ifFaithful = (input: Request | string, members: RequestInit): Request | undefined => {
    try {
      const copy = new Class(input, members)
      // A router may have rewritten the URL with a Proxy, which the constructor looks past.
      return copy.url === url && copy.method === method ? copy : undefined
    } catch {
      // The constructor cannot read the private fields of Next.js's Proxy. srvx's takes other arguments, and fails at the first use.
      return undefined
    }
  }
  const members: RequestInit = { method, headers: [...headers], redirect, ...init }
  return ifFaithful(request, init) ?? ifFaithful(url, members) ?? new Request(url, members)
}

/** Includes inherited members, except a host's internals: srvx's `_request` would lead back to the body that was read. */
function addedMembersOf(request: Request): string[] {
  const names = Object.keys(request)
  for (let from: object | null = request; from; from = Object.getPrototypeOf(from)) {
    names.push(...Object.getOwnPropertyNames(from).filter((name) => !name.startsWith('_')))
  }
  return [...new Set(names)].filter((name) => !(name in Request.prototype))
}

/** Reads the member now, because a getter such as srvx's `ip` finds nothing once the client has left. */
function copyMember(request: Request, copy: Request, name: string): void {
  try {
    if (Reflect.get(copy, name) !== undefined) return
    const value: unknown = Reflect.get(request, name)
    const isMethod = typeof value === 'function' && !Object.hasOwn(request, name)
    Reflect.set(copy, name, isMethod ? value.bind(request) : value)
  } catch {
    // Some getters always throw, such as those that `NextRequest` has removed.
  }
}
