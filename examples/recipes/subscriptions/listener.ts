// Manual: docs/integrations/subscriptions.md
import type { AppEvent, AppFrame } from './bus.js'

export function handleFrames(load: () => void, apply: (event: AppEvent) => void) {
  let hasLoaded = false
  return (frame: AppFrame) => {
    if (!hasLoaded || frame.type === 'state_resync_required') load()
    hasLoaded = true
    if (frame.id !== undefined) apply(frame)
  }
}

/** What each client below takes. */
export interface Listener {
  onFrame: (frame: AppFrame) => void // the result of handleFrames
  onEnd: (error?: unknown) => void // the bus has ended, or the client has given up
  signal: AbortSignal // abort it to unsubscribe
}
