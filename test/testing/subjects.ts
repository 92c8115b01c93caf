/** An endpoint, a consumer and a bus written as a user would, each with bugs that can be switched on. */

import { createParser } from 'eventsource-parser'
import * as fc from 'fast-check'
import { type BusLike, EventBus, type Frame, type SubscribeOptions } from '../../src/index.ts'
import { parseCursor, parseLastEventId } from '../../src/wire/last-event-id/index.ts'
import { formatSseCursor, formatSseFields, formatSseFrame } from '../../src/wire/sse/index.ts'

export const counter = { initial: 0, reduce: (count: number) => count + 1 }

export const endpointWith = (bug?: string) => (bus: EventBus) => async (request: Request) => {
  await 'the login'
  const { epoch } = bus
  const header = request.headers.get('last-event-id')
  let lastEventId = parseCursor(header)?.id
  let opening = ''
  if (lastEventId === undefined) {
    const count = bus.lastEventId
    await 'the database'
    const id = bug === 'labels a stale snapshot with the new head' ? bus.lastEventId : count
    opening = formatSseFields({ id: `${epoch}:${id}`, event: 'snapshot', data: `${count}` })
    if (bug !== 'subscribes after the snapshot without a cursor') lastEventId = id
  } else if (bug === 'resumes one too early') lastEventId = Math.max(0, lastEventId - 1)
  else if (bug === 'resumes one too late') lastEventId = Math.min(bus.lastEventId, lastEventId + 1)
  else if (bug === 'ignores Last-Event-ID') lastEventId = undefined
  else if (bug === 'parses a cursor as a number') lastEventId = parseLastEventId(header)
  else if (bug === 'sends the head as a cursor before the replay')
    opening = formatSseCursor({ id: bus.lastEventId, epoch })
  const frames = bus.subscribe({ lastEventId, signal: request.signal })

  function format(frame: Frame) {
    if (bug === 'swallows the resync frame' && frame.type === 'state_resync_required') return ':\n\n'
    const text = formatSseFrame(frame, { epoch })
    return bug === 'puts an ID on control frames' && !frame.id ? `id: ${bus.lastEventId}\n${text}` : text
  }
  const body = new ReadableStream({
    start: (out) => out.enqueue(Buffer.from(opening)),
    async pull(out) {
      const { done, value } = await frames.next()
      if (done) out.close()
      else out.enqueue(Buffer.from(format(value), bug === 'encodes as Latin-1' ? 'latin1' : 'utf8'))
    },
  })
  return new Response(body, { headers: { 'content-type': 'text/event-stream' } })
}

export const texts = {
  events: fc.array(fc.record({ type: fc.constant('text'), data: fc.string({ unit: 'grapheme' }) })),
  expected: (events: { data: string }[]) => events.map(({ data }) => data),
}

export const consumerWith = (bug?: string) => async (send: typeof fetch) => {
  const received: string[] = []
  let cursor = '0'
  let hasEnded = false
  const parser = createParser({
    onEvent({ id, event, data }) {
      if (hasEnded) return
      if (id && bug !== 'never advances its cursor') cursor = id
      if (event === 'text') received.push(JSON.parse(data).data)
      hasEnded = event === (bug === 'stops at replay_complete' ? 'replay_complete' : 'stream_ended')
    },
  })
  while (!hasEnded) {
    const response = await send('/events', { headers: { 'last-event-id': cursor } })
    if (response.status === 204 || (!response.ok && bug === 'gives up at a 502')) break
    const decoder = new TextDecoder()
    parser.reset()
    try {
      for await (const bytes of response.body ?? [])
        parser.feed(decoder.decode(bytes, { stream: bug !== 'breaks on a split character' }))
      if (response.ok && bug === 'takes an early close for the end') break
    } catch {
      // Reconnect.
    }
  }
  return received
}

export const busWith =
  (bug?: string) =>
  ({ ringSize, maxQueued }: { ringSize: number; maxQueued: number }): BusLike => {
    const bus = new EventBus({ ringSize, maxQueued })
    const subscribe = bus.subscribe.bind(bus)
    const close = bus.close.bind(bus)
    if (bug === 'drops queued events on close') bus.close = () => close({ drain: false })
    if (bug === 'closes on end') bus.end = close
    bus.subscribe = (options: SubscribeOptions = {}) => {
      const changed = { ...options }
      if (bug === 'ignores the epoch') changed.epoch = undefined
      if (bug === 'replays the cursor’s own event' && changed.lastEventId) changed.lastEventId--
      if (bug === 'never evicts') changed.onEvicted = 'resume'
      const frames = subscribe(changed)
      const next = frames.next.bind(frames)
      let warnings = 0
      frames.next = async () => {
        const result = await next()
        const isRepeat = result.value?.type === 'slow_client_warning' && ++warnings > 1
        return isRepeat && bug === 'never resets its warning' ? next() : result
      }
      return frames
    }
    return bus
  }
