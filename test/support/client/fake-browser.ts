/** The parts of a browser that a client looks at. */

import { vi } from 'vitest'

export interface FakeBrowser {
  /** Listeners of the page and its document. */
  readonly listeners: () => number
  goOnline(): void
  goOffline(): void
  /** Fires an event of the page lifecycle. */
  dispatch(type: string): void
  show(): void
  hide(): void
}

/** Puts a page at this address around the test; `vi.unstubAllGlobals` takes it away. A worker has no document. */
export function fakeBrowser({ url = 'http://page/', isWorker = false } = {}): FakeBrowser {
  let listeners = 0
  const target = () => {
    const events = new EventTarget()
    return {
      events,
      addEventListener(type: string, listener: () => void) {
        listeners++
        events.addEventListener(type, listener)
      },
      removeEventListener(type: string, listener: () => void) {
        listeners--
        events.removeEventListener(type, listener)
      },
    }
  }
  const page = target()
  const document = { ...target(), visibilityState: 'visible' }
  const navigator = { onLine: true }
  vi.stubGlobal('navigator', navigator)
  vi.stubGlobal('location', new URL(url))
  vi.stubGlobal('addEventListener', page.addEventListener)
  vi.stubGlobal('removeEventListener', page.removeEventListener)
  if (!isWorker) vi.stubGlobal('document', document)
  const turn = (visibilityState: string) => {
    document.visibilityState = visibilityState
    document.events.dispatchEvent(new Event('visibilitychange'))
  }
  const setOnline = (isOnline: boolean) => {
    navigator.onLine = isOnline
    page.events.dispatchEvent(new Event(isOnline ? 'online' : 'offline'))
  }
  return {
    listeners: () => listeners,
    goOnline: () => setOnline(true),
    goOffline: () => setOnline(false),
    dispatch: (type) =>
      void (type.startsWith('page') ? page : document).events.dispatchEvent(new Event(type)),
    show: () => turn('visible'),
    hide: () => turn('hidden'),
  }
}
