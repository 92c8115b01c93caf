/** A `fetch` that reports what happens on the network, so that the page can show it. The client does not need it. */

const SESSION_HEADER = 'acp-session-id'

/**
 * @param {object} listener
 * @param {(request: { name: string, status: number, cursor?: string }) => void} listener.onResponse The status is 0 if there
 * was no response.
 * @param {() => void} listener.onDisconnect The stream of the session has broken off.
 * @param {() => void} listener.onReplay It is back. Missed messages come first.
 * @param {(count: number) => void} listener.onReplayed All missed messages have come.
 */
export function createWatchedFetch({ onResponse, onDisconnect, onReplay, onReplayed }) {
  /** The sessions whose stream has been open. */
  const opened = new Set()

  return async (url, init) => {
    const headers = new Headers(init.headers)
    const name = nameOf(init, headers)
    const cursor = headers.get('last-event-id') ?? undefined
    try {
      const response = await fetch(url, init)
      onResponse({ name, status: response.status, cursor })
      const isSession =
        response.ok && response.body !== null && init.method !== 'POST' && headers.has(SESSION_HEADER)
      if (!isSession) return response
      const wasOpen = opened.has(headers.get(SESSION_HEADER))
      if (wasOpen) onReplay()
      const body = watchedBody(response.body, init.signal, wasOpen ? onReplayed : () => {}, onDisconnect)
      opened.add(headers.get(SESSION_HEADER))
      return new Response(body, response)
    } catch (error) {
      if (!init.signal?.aborted) onResponse({ name, status: 0, cursor })
      throw error
    }
  }
}

function nameOf({ method = 'GET', body }, headers) {
  if (method === 'POST') return `POST ${JSON.parse(body).method ?? 'response'}`
  if (method === 'GET') return headers.has(SESSION_HEADER) ? 'GET session stream' : 'GET connection stream'
  return method
}

function watchedBody(body, signal, onReplayed, onDisconnect) {
  const reader = body.getReader()
  const countReplay = createReplayCounter(onReplayed)
  const ended = () => {
    if (!signal?.aborted) onDisconnect()
  }
  return new ReadableStream({
    async pull(controller) {
      try {
        const { done, value } = await reader.read()
        if (done) {
          ended()
          controller.close()
          return
        }
        countReplay(value)
        controller.enqueue(value)
      } catch (error) {
        ended()
        controller.error(error)
      }
    },
    cancel: (reason) => reader.cancel(reason),
  })
}

/** Counts the messages with an id, up to the comment that ends a replay. */
function createReplayCounter(onReplayed) {
  const decoder = new TextDecoder()
  let rest = ''
  let hasId = false
  let count = 0
  let isComplete = false
  return (bytes) => {
    if (isComplete) return
    const lines = (rest + decoder.decode(bytes, { stream: true })).split('\n')
    rest = lines.pop()
    for (const line of lines) {
      if (line === '') hasId = false
      else if (line.startsWith('id:')) hasId = true
      else if (line.startsWith('data: ') && hasId) count += 1
      else if (line === ': replay_complete') {
        isComplete = true
        onReplayed(count)
        return
      }
    }
  }
}
