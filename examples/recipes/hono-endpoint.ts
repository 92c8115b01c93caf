// Manual: docs/integrations/own-endpoint.md
import { Hono, type MiddlewareHandler } from 'hono'
import { streamSSE } from 'hono/streaming'
import { type BusLike, followBus } from 'resumable-bus'
import { type Cursor, parseCursor } from 'resumable-bus/last-event-id'
import { formatSseCursor, formatSseFrame } from 'resumable-bus/sse'
import { checkEndpoint } from 'resumable-bus/testing'

const noTransform: MiddlewareHandler = async (context, next) => {
  await next() // streamSSE overwrites this header
  context.header('cache-control', 'private, no-store, no-transform')
}

export const createApp = (bus: BusLike) =>
  new Hono().get('/events', noTransform, (context) =>
    streamSSE(context, async (stream) => {
      const sent = context.req.header('last-event-id') || context.req.query('lastEventId')
      const items = followBus(bus, { cursor: sent })
      stream.onAbort(() => void items.return())
      for await (const { cursor, frame } of items) {
        const position = parseCursor(cursor) as Cursor
        // Control frames have no ID, so this block lets a new client resume even before its first event.
        if (frame.type === 'replay_complete') await stream.write(formatSseCursor(position))
        await stream.write(formatSseFrame(frame, { epoch: position.epoch }))
      }
      // Without this frame, connectBus keeps reconnecting after bus.end().
      if (bus.ended) await stream.write(formatSseFrame({ v: 1, type: 'stream_ended', data: {} }))
    }),
  )

// In your tests:
await checkEndpoint((bus) => createApp(bus).fetch, {
  strict: true,
  backpressure: true,
  cursorParam: 'lastEventId',
})
