import { StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { createMcpHandler, McpServer } from '@modelcontextprotocol/server'
import { resumable, resumingFetch } from 'resumable-bus/fetch'

// Server
const mcp = createMcpHandler(() => new McpServer({ name: 'example', version: '1.0.0' }))
export const POST = resumable((request) => mcp.fetch(request))

// Client
export const transport = new StreamableHTTPClientTransport(new URL('http://127.0.0.1:3000/mcp'), {
  fetch: resumingFetch(),
})
