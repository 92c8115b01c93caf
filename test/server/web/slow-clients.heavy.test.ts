import { describe, expect, it } from 'vitest'
import { sseResponse } from '../../../src/server/web/index.ts'
import { ended, heard } from '../../support/http/client.ts'
import {
  type CloseInfo,
  hearMarker,
  makeBus,
  publishNotes,
  type SseOptions,
  surfaces,
  webRequest,
} from '../../support/http/surfaces.ts'
import { idsFrom, Transcript } from '../../support/http/transcript.ts'

const KB = 'x'.repeat(1024)

describe.each(surfaces)('a client that reads ($name)', ({ open }) => {
  it.each([300, 1000, 5000])(
    'gets %i events that were published in one go, on one response',
    async (count) => {
      const bus = makeBus()
      const closes: CloseInfo[] = []
      const stream = await open(bus, { onClose: (info) => closes.push(info) })
      await heard(stream, (t) => t.cursors.length > 0)
      publishNotes(bus, count, KB)
      await hearMarker(bus, stream)
      expect(stream.transcript.ids).toEqual(idsFrom(1, count + 1))
      expect(stream.transcript.control('client_evicted')).toEqual([])
      expect(closes).toEqual([])
    },
  )

  it('is evicted where the ring does not hold what came in one go', async () => {
    const bus = makeBus({ ringSize: 100 })
    const stream = await open(bus, { label: 'page 7' })
    await heard(stream, (t) => t.cursors.length > 0)
    publishNotes(bus, 1000)
    await ended(stream)
    const { ids } = stream.transcript
    expect(ids).toEqual(idsFrom(1, ids.length))
    expect(stream.transcript.control('client_evicted')).toMatchObject([{ droppedAfter: ids.length }])
    expect(bus.diagnostics.at(-1)).toMatchObject({ type: 'client_evicted', label: 'page 7' })
  })
})

/** A client without a cursor, or after `cursor`, that takes one chunk for each `take`. */
function slowClient(bus: ReturnType<typeof makeBus>, cursor?: string, options: SseOptions = {}) {
  const closes: CloseInfo[] = []
  const headers: Record<string, string> = cursor === undefined ? {} : { 'Last-Event-ID': cursor }
  const onClose = (info: CloseInfo) => closes.push(info)
  const response = sseResponse(bus, webRequest({ headers }), { ...options, onClose })
  const reader = (response.body as ReadableStream<Uint8Array>).getReader()
  const transcript = new Transcript()
  return {
    closes,
    transcript,
    take: async () => {
      const { done, value } = await reader.read()
      if (value) transcript.feed(value)
      return !done
    },
    leave: () => reader.cancel(),
  }
}

describe('slow clients that are given what they missed', () => {
  const RING = 300
  const bus = () => makeBus({ ringSize: RING })

  it.each(['cursor', 'from', 'snapshot', 'overflow'])('keep at most two old rings: %s', async (start) => {
    const shared = bus()
    const snapshot = () => ({ data: null, lastEventId: shared.earliestAvailableId })
    const options = { from: { from: 'earliest' as const }, snapshot: { snapshot } }[start] ?? { maxQueued: 1 }
    const cursor = start === 'cursor' ? 'e1:0' : undefined
    publishNotes(shared, RING, KB)
    const clients = []
    for (let n = 0; n < 6; n++) {
      const client = slowClient(shared, cursor, { ...options, label: `client ${n}` })
      if (start === 'overflow') publishNotes(shared, RING, KB)
      for (let chunk = 0; chunk < 3; chunk++) await client.take()
      clients.push(client)
      publishNotes(shared, 2 * RING, KB)
    }
    expect(clients.map(({ closes }) => closes.map(({ reason }) => reason))).toEqual([
      ['evicted'],
      ['evicted'],
      ['evicted'],
      ['evicted'],
      [],
      [],
    ])
    const evicted = shared.diagnostics.filter(({ type }) => type === 'client_evicted')
    expect(evicted.map((diagnostic) => 'label' in diagnostic && diagnostic.label)).toEqual([
      'client 0',
      'client 1',
      'client 2',
      'client 3',
    ])
    for (const client of clients) await client.leave().catch(() => {})
  })

  it('take no room from those who are live, whose events are in their own queues', async () => {
    const shared = bus()
    const live = slowClient(shared, undefined, { maxQueued: 10 * RING })
    await live.take()
    for (let n = 0; n < 4; n++) {
      publishNotes(shared, 2 * RING)
      await slowClient(shared, 'e1:0').leave()
    }
    while (live.transcript.ids.length < 8 * RING) await live.take()
    expect(live.transcript.ids).toEqual(idsFrom(1, 8 * RING))
    expect(live.closes).toEqual([])
    await live.leave()
  })

  it('may close the bus when they have to make room, which ends also the stream that needed it', async () => {
    const shared = bus()
    publishNotes(shared, RING, KB)
    const closing = { closeTimeoutMs: 0, onClose: () => shared.close() }
    const streams = []
    for (let n = 0; n < 3; n++) {
      const response = sseResponse(shared, webRequest({ headers: { 'Last-Event-ID': 'e1:0' } }), closing)
      const reader = (response.body as ReadableStream<Uint8Array>).getReader()
      streams.push(reader)
      if (n < 2) await reader.read()
      publishNotes(shared, 2 * RING, KB)
    }
    expect(shared.closed).toBe(true)
    for (const reader of streams) await expect(reader.closed).rejects.toThrow('the stream was aborted')
  })

  it('lose nothing of it where no other client needs the room', async () => {
    const alone = bus()
    publishNotes(alone, RING, KB)
    const client = slowClient(alone, 'e1:0')
    for (let chunk = 0; chunk < 20; chunk++) {
      await client.take()
      publishNotes(alone, RING, KB)
    }
    expect(client.transcript.ids.slice(0, RING)).toEqual(idsFrom(1, RING))
    await client.leave()
  })
})
