/** JSON-RPC requests, responses and notifications over two streams of messages. */

const METHOD_NOT_FOUND = { code: -32601, message: 'Method not found' }

/**
 * @param {object} stream What `createAcpHttpStream` returns.
 * @param {object} handlers
 * @param {(method: string, params: object) => void} handlers.onNotification
 * @param {(method: string, params: object, signal: AbortSignal) => unknown} handlers.onRequest Returns the result or a promise
 * of it, or undefined for an unknown method. The signal aborts when the agent cancels its request.
 * @param {(message: object) => void} [handlers.onHandled] Called after either of them.
 */
export function createPeer({ readable, writable }, { onNotification, onRequest, onHandled }) {
  const writer = writable.getWriter()
  /** Requests of the page that await a response, by ID. */
  const pending = new Map()
  /** The `AbortController` of each request of the agent that awaits a response, by ID. */
  const incoming = new Map()
  let lastId = 0

  const send = (message) => writer.write({ jsonrpc: '2.0', ...message })

  async function respond({ id, method, params }) {
    const controller = new AbortController()
    incoming.set(id, controller)
    const result = await onRequest(method, params, controller.signal)
    incoming.delete(id)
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
    if ('id' in message) respond(message).catch(() => {})
    else if (message.method === '$/cancel_request') incoming.get(message.params?.requestId)?.abort()
    else onNotification(message.method, message.params)
    onHandled?.(message)
  }

  async function listen() {
    try {
      for await (const message of readable) receive(message)
      throw new Error('The stream has ended.')
    } catch (error) {
      for (const { reject } of pending.values()) reject(error)
      pending.clear()
      throw error
    }
  }

  const ended = listen()
  ended.catch(() => {})

  return {
    /** Rejects when the stream has ended. */
    ended,
    request(method, params) {
      lastId += 1
      const response = new Promise((resolve, reject) => pending.set(lastId, { resolve, reject }))
      send({ id: lastId, method, params }).catch(() => {})
      return response
    },
    notify: (method, params) => send({ method, params }).catch(() => {}),
  }
}
