// Manual: docs/integrations/mcp.md
import { randomUUID } from 'node:crypto'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { StreamableHTTPServerTransport } from '@modelcontextprotocol/sdk/server/streamableHttp.js'
import { createEventStore } from 'resumable-bus/mcp'

// Replace this with your authentication.
const userOf = async (_req: IncomingMessage): Promise<string | undefined> => 'demo'

const IDLE_MS = 600_000
const hosts = ['127.0.0.1', 'localhost', '[::1]']
const sessions = new Map<
  string,
  { user: string; handle(req: IncomingMessage, res: ServerResponse): Promise<void>; close(): Promise<void> }
>()
const notFound = { jsonrpc: '2.0', id: null, error: { code: -32001, message: 'Session not found' } }

createServer((req, res) => {
  route(req, res).catch((error) => {
    console.error(error)
    if (res.headersSent) res.destroy()
    else res.writeHead(503).end()
  })
}).listen(3000, '127.0.0.1')

async function route(req: IncomingMessage, res: ServerResponse) {
  if (!hosts.includes(`${req.headers.host}`.replace(/:\d+$/, ''))) return void res.writeHead(403).end()
  const user = await userOf(req)
  if (res.destroyed) return // the client left during the lookup, so no 'close' would release its session
  if (!user) return void res.writeHead(401).end()
  const id = req.headers['mcp-session-id']
  const session = sessions.get(`${id}`)
  if (session?.user === user) return session.handle(req, res)
  if (!id && req.method === 'POST') return begin(user, req, res)
  // A 404 tells the client to start a new session.
  res.writeHead(404, { 'content-type': 'application/json' }).end(JSON.stringify(notFound))
}

/** Call it after a logout, or the user's open streams continue. */
export async function closeSessions(user: string) {
  for (const session of [...sessions.values()]) if (session.user === user) await session.close()
}

async function begin(user: string, req: IncomingMessage, res: ServerResponse) {
  const owned = [...sessions.values()].filter((session) => session.user === user)
  if (sessions.size >= 100 || owned.length >= 20) return void res.writeHead(503).end()
  const id = randomUUID()
  const transport = new StreamableHTTPServerTransport({
    sessionIdGenerator: () => id,
    eventStore: createEventStore({ ttlMs: IDLE_MS }), // one per transport
  })

  // Most clients never send DELETE, so close idle sessions.
  let open = 0
  let idle: NodeJS.Timeout | undefined
  const handle = (req: IncomingMessage, res: ServerResponse) => {
    clearTimeout(idle)
    open++
    res.once('close', () => {
      const isOpen = transport.sessionId && sessions.has(id) // false after a DELETE or a probe
      if (--open === 0) idle = setTimeout(() => transport.close(), isOpen ? IDLE_MS : 0)
    })
    return transport.handleRequest(req, res)
  }
  transport.onclose = () => {
    clearTimeout(idle)
    sessions.delete(id)
  }
  const close = () => transport.close()
  sessions.set(id, { user, handle, close }) // before any await, so that concurrent requests count toward the limits
  await new McpServer({ name: 'mine', version: '1.0.0' }).connect(transport)
  await handle(req, res)
}
