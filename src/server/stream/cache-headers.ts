/* The headers that keep a cache from reusing a response for another user, cursor or run. */

/**
 * Some CDNs, such as Fastly, ignore `no-store` and obey only `private`. `no-store` is for service workers, which would keep reading
 * a stream in order to store it. `no-transform` prevents compression, which would delay small chunks.
 */
export const CACHE_CONTROL = 'private, no-store, no-transform'

/**
 * Adds the request headers that select a response to its `Vary`. A service worker may store a response whatever its `Cache-Control`
 * says, but the Cache API obeys `Vary`. `*` would make `cache.put` fail.
 *
 * `Origin` is always added, because Fastify and Koa replace the `Vary` of their CORS plugin with that of a returned `Response`.
 */
export function addVary(headers: Headers, requestHeaders: readonly string[]): void {
  const own = ['Origin', ...requestHeaders].join(', ')
  const given = headers.get('vary')
  headers.set('vary', given ? mergeHeaderNames(given, own) : own)
}

/** Joins two lists of header names, each name once. */
export function mergeHeaderNames(first: string, second: string): string {
  const names = new Map<string, string>()
  for (const name of `${first},${second}`.match(/[^\s,]+/g) ?? []) {
    if (!names.has(name.toLowerCase())) names.set(name.toLowerCase(), name)
  }
  return [...names.values()].join(', ')
}
