// Manual: docs/integrations/mcp.md
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'

/** A GET can also resume a call. The IDs of `createEventStore` include the SDK's name for their stream. */
function opensNotificationStream(init?: RequestInit) {
  const lastEventId = new Headers(init?.headers).get('last-event-id')
  return init?.method === 'GET' && (!lastEventId || lastEventId.includes('_GET_stream'))
}

export async function connect() {
  let openStreams = 0
  async function fetchAndCountStreams(url: string | URL, init?: RequestInit) {
    const response = await fetch(url, init)
    if (!opensNotificationStream(init) || !response.ok || !response.body) return response
    const { readable, writable } = new TransformStream()
    const onEnd = () => openStreams--
    openStreams++
    response.body.pipeTo(writable).then(onEnd, onEnd)
    return new Response(readable, response)
  }

  const transport = new StreamableHTTPClientTransport(new URL('http://127.0.0.1:3000/'), {
    fetch: fetchAndCountStreams,
    reconnectionOptions: {
      initialReconnectionDelay: 500,
      maxReconnectionDelay: 10_000,
      reconnectionDelayGrowFactor: 1.5,
      maxRetries: 60, // nine minutes; the server keeps a session for ten
    },
  })
  const client = new Client({ name: 'mine', version: '1.0.0' })
  client.onerror = (error) => {
    // 404: the session is gone. 400: so are messages that this client missed, and their stream cannot resume.
    const { code, status = code } = error as { code?: unknown; status?: unknown } // 1.x has it in `code`
    // After its last retry, the SDK stays open but receives nothing. That error has no code.
    // It also reports it for the stream of a failed or canceled call, while the others work.
    const hasGivenUp = error.message.startsWith('Maximum reconnection attempts') && openStreams === 0
    if (status === 404 || status === 400 || hasGivenUp) void client.close() // pending calls reject; then `connect()` again
  }
  await client.connect(transport)
  return client
}
