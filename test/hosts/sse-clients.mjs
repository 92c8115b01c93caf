/**
 * Prints each unnamed event that a library receives as a `data:` line, as curl would.
 *
 *   node sse-clients.mjs <library> <URL>
 */
const [library, url] = process.argv.slice(2)
const print = (data) => console.log(`data: ${data}`)

if (library === 'eventsource') {
  const { EventSource } = await import('eventsource')
  new EventSource(url).onmessage = ({ data }) => print(data)
} else {
  // It expects a page.
  Object.assign(globalThis, { window: globalThis, document: new EventTarget() })
  const { fetchEventSource } = await import('@microsoft/fetch-event-source')
  await fetchEventSource(url, {
    onmessage({ event, data }) {
      // It also reports blocks without data, such as the one with `retry:`.
      if (data && !event) print(data)
    },
  })
}
