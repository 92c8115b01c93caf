/** What `attachSession` needs of the SDK's `client()`, for pages without a bundler: JSON-RPC over two streams of messages. */

const METHOD_NOT_FOUND = { code: -32601, message: 'Method not found' }

/**
 * @param {object} handlers
 * @param {(method: string, params: object) => void} handlers.onNotification
 * @param {(method: string, params: object, signal: AbortSignal, id: unknown) => unknown} handlers.onRequest Returns the
 * result or a promise of it, or undefined for an unknown method. The signal aborts when the request is canceled or the connection ends.
 * @param {(message: object) => void} [handlers.onHandled] Called after either of them.
 * @param {(result: object) => void} [handlers.onInitialized] Called with the result of `initialize`.
 */
export function createApp(handlers) {
  return { connect: (stream) => connect(stream, handlers) }
}

function connect({ readable, writable }, { onNotification, onRequest, onHandled, onInitialized }) {
  const reader = readable.getReader()
  const writer = writable.getWriter()
  const life = new AbortController()
  /** Requests of the page that await a response, by ID. */
  const pending = new Map()
  /** The `AbortController` of each request of the agent that awaits a response, by ID. */
  const incoming = new Map()
  let lastId = 0

  const send = (message) => writer.write({ jsonrpc: '2.0', ...message }).catch(close)

  async function respond({ id, method, params }) {
    const controller = new AbortController()
    incoming.set(id, controller)
    const result = await onRequest(method, params, controller.signal, id)
    incoming.delete(id)
    if (!life.signal.aborted)
      await send(result === undefined ? { id, error: METHOD_NOT_FOUND } : { id, result })
  }

  function receive(message) {
    if (message.method === undefined) {
      const { resolve, reject } = pending.get(message.id) ?? {}
      pending.delete(message.id)
      if (message.error) reject?.(Object.assign(new Error(message.error.message), message.error))
      else resolve?.(message.result)
      return
    }
    if ('id' in message) respond(message).catch(close)
    else if (message.method === '$/cancel_request') incoming.get(message.params?.requestId)?.abort()
    else onNotification(message.method, message.params)
    onHandled?.(message)
  }

  async function listen() {
    for (let next = await reader.read(); !next.done; next = await reader.read()) receive(next.value)
    throw new Error('The stream has ended.')
  }

  function close(error) {
    life.abort(error)
    reader.cancel(error).catch(() => {})
    for (const controller of incoming.values()) controller.abort()
    for (const { reject } of pending.values()) reject(life.signal.reason)
    pending.clear()
  }

  async function request(method, params) {
    life.signal.throwIfAborted()
    const id = ++lastId
    const response = new Promise((resolve, reject) => pending.set(id, { resolve, reject }))
    void send({ id, method, params })
    const result = await response
    if (method === 'initialize') onInitialized?.(result)
    return result
  }

  listen().catch(close)
  return {
    agent: { request, notify: (method, params) => send({ method, params }) },
    signal: life.signal,
    close,
  }
}
