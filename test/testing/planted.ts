/** One hand-written route, as a fetch handler and as a Node handler, with bugs that only `strict` detects. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { EventBus } from '../../src/index.ts'
import { parseCursor } from '../../src/wire/last-event-id/index.ts'
import { formatSseCursor, formatSseFrame } from '../../src/wire/sse/index.ts'

export interface Flaws {
  ignoresEpoch?: boolean
  sendsNoCursor?: boolean
  staysSubscribed?: boolean
  hidesEnd?: boolean
  /** Replays only the newest events. */
  keepsLast?: number
  announcesCap?: boolean
  /** Replays only the oldest events. */
  keepsFirst?: number
  /** Skips ahead when it is this far behind on live events. */
  maxLag?: number
}

export const SSE_HEADERS = { 'content-type': 'text/event-stream' }

async function* blocksFor(bus: EventBus, header: unknown, signal: AbortSignal, flaws: Flaws) {
  const { epoch, lastEventId: head } = bus
  const cursor = parseCursor(header as string)
  const lastEventId = cursor && Math.max(cursor.id, head - (flaws.keepsLast ?? Infinity))
  const frames = bus.subscribe({
    lastEventId,
    epoch: flaws.ignoresEpoch ? undefined : cursor?.epoch,
    signal: flaws.staysSubscribed ? undefined : signal,
    onEvicted: 'resume',
  })
  if (!cursor && !flaws.sendsNoCursor) yield formatSseCursor({ id: head, epoch })
  if (flaws.announcesCap && cursor && lastEventId && lastEventId > cursor.id) {
    const data = {
      reason: 'ring_evicted' as const,
      epoch,
      lastDeliveredId: cursor.id,
      earliestAvailableId: lastEventId + 1,
    }
    yield formatSseFrame({ v: 1, type: 'state_resync_required', data })
  }
  let replayed = 0
  for await (const frame of frames) {
    const { id = 0 } = frame
    if (id > 0 && id <= head && ++replayed > (flaws.keepsFirst ?? Infinity)) continue
    if (id > head && bus.lastEventId - id > (flaws.maxLag ?? Infinity)) continue
    yield formatSseFrame(frame, { epoch })
  }
  if (bus.ended && !bus.closed && !flaws.hidesEnd)
    yield formatSseFrame({ v: 1, type: 'stream_ended', data: {} })
}

export const fetchRoute =
  (flaws: Flaws = {}) =>
  (bus: EventBus) =>
  (request: Request) => {
    const blocks = blocksFor(bus, request.headers.get('last-event-id'), request.signal, flaws)
    async function pull(out: ReadableStreamDefaultController) {
      const { done, value } = await blocks.next()
      if (done) out.close()
      else out.enqueue(value)
    }
    return new Response(new ReadableStream({ pull }), { headers: SSE_HEADERS })
  }

/** Like most such routes, it does not flush its headers. */
export const nodeRoute =
  (flaws: Flaws = {}) =>
  (bus: EventBus) =>
  async (req: IncomingMessage, res: ServerResponse & { flush?: () => void }) => {
    const closed = new AbortController()
    res.on('close', () => closed.abort())
    res.statusCode = 200
    res.setHeader('content-type', 'text/event-stream')
    for await (const block of blocksFor(bus, req.headers['last-event-id'], closed.signal, flaws)) {
      res.write(block)
      res.flush?.()
    }
    res.end()
  }
