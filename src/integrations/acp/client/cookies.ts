/**
 * The cookies of one client outside browsers, where `fetch` stores none. A load balancer may use them for sticky sessions. The client
 * has only one URL, so their domain and path are ignored.
 */
export class CookieJar {
  readonly #origin: string
  readonly #cookies = new Map<string, string>()

  constructor(url: string) {
    this.#origin = originOf(url)
  }

  /** Stores the cookies that a response sets. Browsers hide them. */
  store({ url, headers }: Pick<Response, 'url' | 'headers'>): void {
    // A redirect may have led elsewhere. The response of a custom `fetch` may have no URL.
    if (url && originOf(url) !== this.#origin) return
    for (const line of setCookieLines(headers)) {
      const [pair = '', ...attributes] = line.split(';')
      const [, name, value = ''] = /^\s*([^=\s]+)\s*=\s*(.*?)\s*$/.exec(pair) ?? []
      if (name === undefined) continue
      if (attributes.some(isExpired)) this.#cookies.delete(name)
      else this.#cookies.set(name, value)
    }
  }

  /** Adds the cookies to a request. Those from the `headers` option take precedence. */
  addTo(headers: Headers): void {
    if (this.#cookies.size === 0) return
    const given = headers.get('cookie')
    const named = new Set(given?.split(';').map((pair) => pair.split('=', 1)[0]?.trim()))
    const stored = [...this.#cookies].filter(([name]) => !named.has(name)).map((pair) => pair.join('='))
    headers.set('cookie', [...(given ? [given] : []), ...stored].join('; '))
  }
}

/** `node-fetch` has only `raw`. */
function setCookieLines(headers: Headers & { raw?(): Record<string, string[]> }): string[] {
  return headers.getSetCookie?.() ?? headers.raw?.()['set-cookie'] ?? []
}

/** Whether an attribute says that the cookie is to be deleted. */
function isExpired(attribute: string): boolean {
  const [, name = '', value = ''] = /^\s*([^=\s]+)\s*=\s*(.*)$/.exec(attribute) ?? []
  if (/^max-age$/i.test(name)) return Number(value) <= 0
  return /^expires$/i.test(name) && Date.parse(value) <= Date.now()
}

function originOf(url: string): string {
  try {
    return new URL(url).origin
  } catch {
    return ''
  }
}
