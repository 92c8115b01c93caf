// Manual: docs/reference/acp.md
import type { AcpBridge } from 'resumable-bus/acp'

declare const Deno: { upgradeWebSocket(request: Request): { socket: WebSocket; response: Response } }

export async function handle(bridge: AcpBridge, request: Request): Promise<Response> {
  if (request.headers.get('upgrade') !== 'websocket') return bridge.handleRequest(request)
  const accept = await bridge.handleUpgrade(request)
  if (typeof accept !== 'function') return accept
  const { socket, response } = Deno.upgradeWebSocket(request)
  for (const [name, value] of Object.entries(accept.headers ?? {})) response.headers.set(name, value)
  accept(socket)
  return response
}
