// Manual: docs/integrations/subscriptions.md
import { createClient as createSseClient, type Client as SseClient } from 'graphql-sse'
import { type Client, createClient } from 'graphql-ws'
import type { AppFrame } from './bus.js'
import type { Listener } from './listener.js'

const query = 'subscription ($cursor: String) { events(cursor: $cursor) { cursor frame } }'
type Data = { events: { cursor: string; frame: AppFrame } }

async function watch(client: Client | SseClient, { onFrame, onEnd, signal }: Listener) {
  // Update this object in place. After close code 1000, graphql-ws resubscribes with it even if retries are disabled.
  const variables = { cursor: '' }
  while (!signal.aborted) {
    const results = client.iterate<Data>({ query, variables })
    const stop = () => results.return?.()
    signal.addEventListener('abort', stop)
    try {
      for await (const { data, errors } of results) {
        if (!data) throw errors
        variables.cursor = data.events.cursor
        onFrame(data.events.frame)
      }
      return signal.aborted ? undefined : onEnd()
    } catch (error) {
      console.warn(error)
    } finally {
      signal.removeEventListener('abort', stop)
    }
    await new Promise((resolve) => setTimeout(resolve, 1000))
  }
}

export function watchSse(url: string, listener: Listener) {
  return watch(createSseClient({ url, retryAttempts: 0 }), listener)
}

export function watchWebSocket(url: string, listener: Listener) {
  return watch(createClient({ url, retryAttempts: 0 }), listener)
}
