import type { RequestBody } from './uploads.ts'
import { RUN_HEADER } from './wire.ts'

/**
 * Copies a request whose body has been read, with another signal. The copy has the class of the request, such as `NextRequest`,
 * and the properties that middleware has added.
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
  for (const name of Object.keys(request)) {
    if (!(name in copy)) Reflect.set(copy, name, Reflect.get(request, name))
  }
  copy.headers.delete(RUN_HEADER)
  return copy as Req
}

function construct(request: Request, init: RequestInit): Request {
  const Class: typeof Request = Object.getPrototypeOf(request).constructor
  try {
    return new Class(request, init)
  } catch {
    // Next.js passes a Proxy, whose private fields the constructor cannot read.
  }
  const { url, method, headers, redirect } = request
  const members: RequestInit = { method, headers: [...headers], redirect, ...init }
  try {
    return new Class(url, members)
  } catch {
    // The subclass takes other arguments.
    return new Request(url, members)
  }
}
