import { isBrowser } from './page.ts'

/** `online`: the browser has a network again. `visible`: the page was hidden, or the machine slept. */
export type WakeReason = 'online' | 'visible'

/**
 * Calls back when a browser may have missed something: timers and connections can die while a machine sleeps or has no network.
 * The returned function removes the listeners. Outside browsers this does nothing.
 */
export function onBrowserWake(callback: (reason: WakeReason) => void): () => void {
  if (!isBrowser()) return () => {}
  const { document } = globalThis
  const onOnline = () => callback('online')
  const onVisibilityChange = () => {
    if (document.visibilityState === 'visible') callback('visible')
  }
  globalThis.addEventListener?.('online', onOnline)
  document?.addEventListener('visibilitychange', onVisibilityChange)
  return () => {
    globalThis.removeEventListener?.('online', onOnline)
    document?.removeEventListener('visibilitychange', onVisibilityChange)
  }
}
