import type { RequestBody } from '../../server/stream/uploads.ts'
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
  copyAddedMembers(request, copy)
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
function copyAddedMembers(request: Request, copy: Request): void {
  for (let from: object | null = request; from; from = Object.getPrototypeOf(from)) {
    for (const name of Object.getOwnPropertyNames(from)) {
      if (!lacks(copy, name)) continue
      const member = Object.getOwnPropertyDescriptor(from, name) as PropertyDescriptor
      const isOwn = from === request
      if (name.startsWith('_') && !(isOwn && member.enumerable)) continue
      Object.defineProperty(copy, name, { ...forwarded(request, name, member, isOwn), configurable: true })
    }
  }
}

/** A field that the class only declares counts as missing. */
function lacks(copy: Request, name: string): boolean {
  const own = Object.getOwnPropertyDescriptor(copy, name)
  return own ? own.writable === true && own.value === undefined : !(name in copy)
}

/** Getters and methods need the private fields of the original. A getter is not called here, since it may throw or start work. */
function forwarded(
  request: Request,
  name: string,
  member: PropertyDescriptor,
  isOwn: boolean,
): PropertyDescriptor {
  const { enumerable = false } = member
  if (!('value' in member)) {
    const set = (next: unknown) => Reflect.set(request, name, next)
    return { enumerable, get: () => Reflect.get(request, name), ...(member.set && { set }) }
  }
  const value: unknown = Reflect.get(request, name)
  return {
    enumerable,
    writable: true,
    value: typeof value === 'function' && !isOwn ? value.bind(request) : value,
  }
}
