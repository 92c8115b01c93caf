/** For the Disconnect button only: a `fetch` whose connections can be dropped. */
let connections = new AbortController()

export const droppableFetch: typeof fetch = (input, init) =>
  fetch(input, {
    ...init,
    signal: init?.signal ? AbortSignal.any([connections.signal, init.signal]) : connections.signal,
  })

export function disconnect(): void {
  connections.abort(new TypeError('Disconnected'))
  connections = new AbortController()
}
