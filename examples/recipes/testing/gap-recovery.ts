// Manual: docs/reference/testing.md
import * as fc from 'fast-check'
import { connectBus } from 'resumable-bus/client'
import { checkConsumer } from 'resumable-bus/testing'

await checkConsumer({
  events: fc.array(fc.record({ type: fc.constant('text'), data: fc.string() })),
  overflow: true,
  respond(request, published) {
    if (!request.url.endsWith('/text')) return undefined // the request gets the stream
    return Response.json({ text: published.map(({ data }) => data).join(''), lastEventId: published.length })
  },
  async consume(fetch) {
    let state = { text: '', lastEventId: 0 }
    for await (const frame of connectBus('http://localhost/events', { fetch })) {
      if (frame.type === 'state_resync_required') {
        state = (await (await fetch('http://localhost/text')).json()) as typeof state
      } else if (frame.id !== undefined && frame.id > state.lastEventId) {
        state = { text: state.text + frame.data, lastEventId: frame.id }
      }
    }
    return state.text
  },
  expected: (events) => events.map(({ data }) => data).join(''),
})
