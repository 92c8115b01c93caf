// Manual: docs/reference/client.md
import { fetchEventSource } from '@microsoft/fetch-event-source'
import type { Frame } from 'resumable-bus'

export function readEvents(url: string, onFrame: (frame: Frame) => void) {
  const stop = new AbortController()
  let cursor = '' // the ID of the last complete message
  let isRefused = false

  const done = fetchEventSource(url, {
    signal: stop.signal,
    openWhenHidden: true, // otherwise, hiding the tab during a reconnect can duplicate events
    fetch(input, init) {
      const headers = new Headers(init?.headers)
      if (cursor) headers.set('last-event-id', cursor)
      else headers.delete('last-event-id')
      return fetch(input, { ...init, headers })
    },
    async onopen({ ok, status, headers }) {
      if (status === 204) return stop.abort() // the bus has ended
      if (ok && headers.get('content-type')?.startsWith('text/event-stream')) return
      isRefused = status < 500 && ![408, 425, 429].includes(status)
      throw Object.assign(new Error(`No event stream: HTTP ${status}`), { status })
    },
    onmessage({ id, data }) {
      if (id) cursor = id
      if (!data) return // a heartbeat or a cursor block
      try {
        const frame = JSON.parse(data)
        const code = frame.type === 'stream_error' ? frame.data.code : undefined
        if (frame.type === 'stream_ended' || code === 'gone' || code === 'session_taken_over') stop.abort()
        onFrame(frame)
      } catch (error) {
        console.error(error) // throwing would drop the connection
      }
    },
    onclose() {
      throw new Error('The response has ended') // makes the library reconnect
    },
    onerror(error) {
      if (isRefused) throw error
      console.warn('Reconnecting:', error)
    },
  })
  return { done, close: () => stop.abort() }
}
