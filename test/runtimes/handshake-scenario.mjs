/** The server of `client-server.ts` rejects a handshake of the host's own WebSocket class. Returns the codes of the errors. */
export async function handshakeScenario({ createAcpWebSocketStream }, { wsTransport }, origin) {
  const url = origin.replace('http', 'ws')
  const codeOf = (promise) => promise.catch(({ code }) => code)
  const initialize = { jsonrpc: '2.0', id: 0, method: 'initialize', params: { protocolVersion: 1 } }
  const acp = await codeOf(createAcpWebSocketStream(url).writable.getWriter().write(initialize))
  const transport = wsTransport(new WebSocket(url))
  const [code] = await Promise.all([codeOf(transport.send('hello')), transport.closed])
  return { acp, transport: code }
}
