// Manual: docs/integrations/mcp.md
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'

/** Watches the GET that carries notifications. A GET can also resume a call, so only its event IDs identify it. */
function watchNotificationStream() {
  let openCount = 0
  let recentIds: string[] = [] // the SDK may not have read the newest at a disconnect

  function collectIds() {
    const decoder = new TextDecoder()
    let lineStart = ''
    return new TransformStream({
      transform(chunk, output) {
        const lines = (lineStart + decoder.decode(chunk, { stream: true })).split('\n')
        lineStart = lines.pop()?.slice(0, 1000) ?? ''
        const ids = lines.filter((line) => line.startsWith('id:')).map((line) => line.slice(3).trim())
        recentIds = [...recentIds, ...structuredClone(ids)].slice(-1000) // copies, since a substring retains its chunk
        output.enqueue(chunk)
      },
    })
  }

  return {
    isOpen: () => openCount > 0,
    async fetch(url: string | URL, init?: RequestInit) {
      const response = await fetch(url, init)
      if (init?.method !== 'GET' || !response.ok || !response.body) return response
      const lastEventId = new Headers(init.headers).get('last-event-id')
      if (lastEventId && !recentIds.includes(lastEventId)) return response
      const { readable, writable } = collectIds()
      const onEnd = () => openCount--
      openCount++
      response.body.pipeTo(writable).then(onEnd, onEnd)
      return new Response(readable, response)
    },
  }
}

export async function connect() {
  const notifications = watchNotificationStream()
  const transport = new StreamableHTTPClientTransport(new URL('http://127.0.0.1:3000/'), {
    fetch: notifications.fetch,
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
    const hasGivenUp = error.message.startsWith('Maximum reconnection attempts') && !notifications.isOpen()
    if (status === 404 || status === 400 || hasGivenUp) void client.close() // pending calls reject; then `connect()` again
  }
  await client.connect(transport)
  return client
}
