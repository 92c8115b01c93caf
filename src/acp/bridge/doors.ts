/*
 * Who may start an agent without being known.
 *
 * A page of any site can send requests to a server on its user's machine, and under a name of its own that leads there. The
 * `Host` and the `Origin` of such a request are the page's. So without `authorize`, both must be of this machine.
 */

import type { BridgeSettings } from './options.ts'

/** Returns why the request may start no agent. A request that came over no network has no `Host`. */
export function objectionTo({ headers }: Request, settings: BridgeSettings): string | undefined {
  const { authorize, allowedHosts, allowedOrigins } = settings
  const host = headers.get('host')
  const origin = headers.get('origin')
  const checksHost = allowedHosts !== undefined || !authorize
  if (checksHost && host !== null && !isAllowed(host, `http://${host}`, allowedHosts)) {
    return `allowedHosts does not include ${host}`
  }
  if (origin === null || (allowedOrigins === undefined && authorize)) return undefined
  // A page of the bridge's own server, whose name was checked.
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
