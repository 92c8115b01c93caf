/* What a page or a worker knows about itself. */

export function isBrowser(): boolean {
  // The workers of a browser have no document, but they know whether they are online. Other runtimes have neither.
  return !!globalThis.document || globalThis.navigator?.onLine !== undefined
}

export function isOffline(): boolean {
  return globalThis.navigator?.onLine === false
}

/** Calls back when a browser loses its network. The returned function removes the listener. */
export function onOffline(callback: () => void): () => void {
  if (!isBrowser()) return () => {}
  globalThis.addEventListener?.('offline', callback)
  return () => globalThis.removeEventListener?.('offline', callback)
}

/** `front`: the page was focused or became visible. `suspended`: it is about to be frozen, cached for Back, or unloaded. */
export type PageChange = 'front' | 'hidden' | 'suspended' | 'resumed'

/** The returned function removes the listeners. */
export function onPageChange(callback: (change: PageChange) => void): () => void {
  const { document } = globalThis
  if (!document) return () => {}
  const listeners: [EventTarget, string, () => void][] = [
    [globalThis, 'focus', () => callback('front')],
    [globalThis, 'pagehide', () => callback('suspended')],
    [globalThis, 'pageshow', () => callback('resumed')],
    [document, 'freeze', () => callback('suspended')],
    [document, 'resume', () => callback('resumed')],
    [document, 'visibilitychange', () => callback(isHidden() ? 'hidden' : 'front')],
  ]
  for (const [target, type, listener] of listeners) target.addEventListener?.(type, listener)
  return () => {
    for (const [target, type, listener] of listeners) target.removeEventListener?.(type, listener)
  }
}

export function isHidden(): boolean {
  return globalThis.document?.visibilityState === 'hidden'
}

/** Origins that have served this page over HTTP/2 or HTTP/3. */
const multiplexedOrigins = /* @__PURE__ */ new Set<string>()

/** Whether requests to the origin are known to share a connection. Another origin shows that only with `Timing-Allow-Origin`. */
export function isMultiplexed(origin: string): boolean {
  if (!origin.startsWith('https:')) return false
  if (!multiplexedOrigins.has(origin)) noteProtocols(performance.getEntries?.() ?? [], origin)
  return multiplexedOrigins.has(origin)
}

/** Calls back if a later response shows that the origin is multiplexed. The returned function stops watching. */
export function onMultiplexed(origin: string, callback: () => void): () => void {
  if (!origin.startsWith('https:') || !globalThis.PerformanceObserver) return () => {}
  const observer = new PerformanceObserver((list) => {
    noteProtocols(list.getEntries(), origin)
    if (multiplexedOrigins.has(origin)) callback()
  })
  observer.observe({ type: 'resource' })
  return () => observer.disconnect()
}

function noteProtocols(entries: readonly PerformanceEntry[], origin: string): void {
  for (const { name, nextHopProtocol } of entries as readonly PerformanceResourceTiming[]) {
    if (/^h[23]/.test(nextHopProtocol) && name.startsWith(`${origin}/`)) multiplexedOrigins.add(origin)
  }
}
