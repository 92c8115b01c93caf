// Manual: docs/integrations/subscriptions.md
import type { Listener } from './listener.js'

export function watch(url: string, { onFrame, onEnd, signal }: Listener) {
  const source = new EventSource(url)
  signal.addEventListener('abort', () => source.close())
  source.addEventListener('message', ({ data }) => onFrame(JSON.parse(data)))
  source.addEventListener('end', () => {
    source.close()
    onEnd()
  })
  source.addEventListener('error', (error) => {
    if (source.readyState === EventSource.CLOSED) onEnd(error)
  })
}
