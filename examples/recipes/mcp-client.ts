// Manual: docs/integrations/mcp.md
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'

export async function connect() {
  const transport = new StreamableHTTPClientTransport(new URL('http://127.0.0.1:3000/'), {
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
    const hasGivenUp = error.message.startsWith('Maximum reconnection attempts')
    if (status === 404 || status === 400 || hasGivenUp) void client.close() // pending calls reject; then `connect()` again
  }
  await client.connect(transport)
  return client
}
