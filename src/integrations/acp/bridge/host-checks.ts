/*
 * The Host and Origin checks on requests that can start an agent.
 *
 * A page of any site can send requests to a server on its user's machine, and with DNS rebinding it can do so under its own host
 * name. Without `authorize`, both headers must therefore be local.
 */

import type { BridgeSettings } from './options.ts'

/** Returns why the request is forbidden, if it is. An in-process request has no `Host`. */
export function checkHostAndOrigin({ headers }: Request, settings: BridgeSettings): string | undefined {
  const { authorize, allowedHosts, allowedOrigins } = settings
  const host = headers.get('host')
  const origin = headers.get('origin')
  const checksHost = allowedHosts !== undefined || !authorize
  if (checksHost && host !== null && !isAllowed(host, `http://${host}`, allowedHosts)) {
    return `allowedHosts does not include ${host}`
  }
  if (origin === null || (allowedOrigins === undefined && authorize)) return undefined
  // A same-origin page, whose host has passed the check above.
  if (checksHost && /^https?:\/\/(.*)$/.exec(origin)?.[1] === host) return undefined
  return isAllowed(origin, origin, allowedOrigins) ? undefined : `allowedOrigins does not include ${origin}`
}

/** Without a list, everything on this machine is allowed. */
function isAllowed(value: string, url: string, list: readonly string[] | undefined): boolean {
  return list ? list.includes(value.toLowerCase()) : isLoopback(url)
}

function isLoopback(url: string): boolean {
  try {
    return /^(localhost|.+\.localhost|127(\.\d+){3}|\[::1\])$/.test(new URL(url).hostname)
  } catch {
    return false
  }
}
