import { describe, expect, it } from 'vitest'
import type { EventBus } from '../../../src/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import {
  type CloseInfo,
  makeBus,
  publishNotes,
  type SseOptions,
  webRequest,
} from '../../support/http/surfaces.ts'
import { idsFrom, Transcript } from '../../support/http/transcript.ts'
import { until } from '../../support/until.ts'

const KB = 'x'.repeat(1024)
const RESUMED = { headers: { 'Last-Event-ID': 'e1:0' } }

/** A reader that pulls one chunk at a time, when told to. */
function pulled(bus: ReturnType<typeof makeBus>, options: SseOptions = {}, request = RESUMED) {
  const closes: CloseInfo[] = []
  const response = sseResponse(bus, webRequest(request), { ...options, onClose: (info) => closes.push(info) })
  const reader = (response.body as ReadableStream<Uint8Array>).getReader()
  const transcript = new Transcript()
  let done = false
  const pull = async () => {
    const result = await reader.read()
    done ||= result.done
    if (result.value) transcript.feed(result.value)
  }
  return {
    transcript,
    closes,
    pull,
    get done() {
      return done
    },
    pullUntil: async (condition: () => boolean) => {
      while (!done && !condition()) await pull()
    },
    leave: () => reader.cancel(),
  }
}

/** One replay_complete, which counts all events that were written before it. */
function expectOneCompleteReplay(transcript: Transcript): void {
  expect(transcript.control('replay_complete')).toHaveLength(1)
  const at = transcript.blocks.findIndex((block) => block.event === 'replay_complete')
  const before = transcript.blocks.slice(0, at).filter((block) => block.id !== undefined)
  expect(transcript.control('replay_complete')).toEqual([
    { replayedCount: before.length, lastReplayedEventId: Number(before.at(-1)?.id?.split(':')[1]) },
  ])
}

/** Live traffic has filled the queue of the one subscriber: what comes now stays in the ring. */
function expectOutrun(bus: ReturnType<typeof makeBus>): void {
  const [subscriber] = bus.stats().subscribers
  expect(subscriber?.queued).toBe(subscriber?.maxQueued)
}

describe('a replay that live traffic outran goes on, on the same response', () => {
  it('without a gap, a warning or a word about the eviction, and completes once', async () => {
    const bus = makeBus({ maxQueued: 8, ringSize: 10_000 })
    publishNotes(bus, 300, KB)
    const client = pulled(bus)
    for (let round = 0; round < 4; round++) {
      await client.pull()
      publishNotes(bus, 30, KB)
    }
    expectOutrun(bus)
    await client.pullUntil(() => client.transcript.control('replay_complete').length > 0)
    publishNotes(bus, 3, KB)
    await client.pullUntil(() => client.transcript.ids.length === 423)
    expect(client.transcript.ids).toEqual(idsFrom(1, 423))
    expectOneCompleteReplay(client.transcript)
    for (const type of ['client_evicted', 'slow_client_warning', 'state_resync_required']) {
      expect(client.transcript.control(type), type).toEqual([])
    }
    expect(client.closes).toEqual([])
    expect(bus.subscriberCount).toBe(1)
    await client.leave()
    expect(client.closes.map(({ reason }) => reason)).toEqual(['disconnected'])
  })

  it('again and again, as often as it is outrun', async () => {
    const bus = makeBus({ maxQueued: 4, ringSize: 10_000 })
    publishNotes(bus, 400, KB)
    const client = pulled(bus)
    let published = 400
    // A pull brings less than sixty: the client falls further behind until publishing stops.
    for (; published < 1600; published += 60) {
      await client.pull()
      publishNotes(bus, 60, KB)
      expectOutrun(bus)
    }
    await client.pullUntil(() => client.transcript.control('replay_complete').length > 0)
    expect(client.transcript.ids).toEqual(idsFrom(1, published))
    expectOneCompleteReplay(client.transcript)
    expect(client.transcript.control('client_evicted')).toEqual([])
    await client.leave()
  })

  it('with its resync frame told once', async () => {
    const bus = makeBus({ maxQueued: 8, ringSize: 10_000 })
    publishNotes(bus, 300, KB)
    const client = pulled(bus, {}, { headers: { 'Last-Event-ID': 'e0:5' } })
    await client.pull()
    publishNotes(bus, 30, KB)
    await client.pullUntil(() => client.transcript.control('replay_complete').length > 0)
    expect(client.transcript.control('state_resync_required')).toHaveLength(1)
    expect(client.transcript.ids).toEqual(idsFrom(1, 330))
    expectOneCompleteReplay(client.transcript)
    await client.leave()
  })

  it('with its filter asked about each event once, and only what passed counted', async () => {
    const bus = makeBus({ maxQueued: 8, ringSize: 10_000 })
    publishNotes(bus, 400, KB)
    const asked: number[] = []
    const client = pulled(bus, {
      filter: ({ id }) => {
        asked.push(id as number)
        return (id as number) % 2 === 0
      },
    })
    await client.pull()
    publishNotes(bus, 60, KB)
    expectOutrun(bus)
    await client.pullUntil(() => client.transcript.control('replay_complete').length > 0)
    expect(asked.sort((a, b) => a - b)).toEqual(idsFrom(1, 460))
    expect(client.transcript.ids).toEqual(idsFrom(1, 460).filter((id) => id % 2 === 0))
    expectOneCompleteReplay(client.transcript)
    await client.leave()
  })

  it('also one that began with `from`', async () => {
    const bus = makeBus({ maxQueued: 8, ringSize: 10_000 })
    publishNotes(bus, 300, KB)
    const client = pulled(bus, { from: 'earliest' }, { headers: {} } as never)
    await client.pull()
    publishNotes(bus, 30, KB)
    await client.pullUntil(() => client.transcript.control('replay_complete').length > 0)
    expect(client.transcript.ids).toEqual(idsFrom(1, 330))
    expect(client.transcript.control('state_resync_required')).toEqual([])
    expectOneCompleteReplay(client.transcript)
    await client.leave()
  })

  it('and is warned as usual once it is live', async () => {
    const bus = makeBus({ maxQueued: 8, ringSize: 10_000 })
    publishNotes(bus, 300, KB)
    const client = pulled(bus)
    await client.pull()
    publishNotes(bus, 30, KB)
    await client.pullUntil(() => client.transcript.control('replay_complete').length > 0)
    publishNotes(bus, 30, KB)
    await client.pullUntil(() => client.transcript.ids.length === 360)
    expect(client.transcript.control('slow_client_warning')).toHaveLength(1)
    expect(client.transcript.ids).toEqual(idsFrom(1, 360))
    await client.leave()
  })

  it('and keeps its place at the subscriber limit', async () => {
    const bus = makeBus({ maxQueued: 8, ringSize: 10_000, maxSubscribers: 1 })
    publishNotes(bus, 300, KB)
    const client = pulled(bus)
    await client.pull()
    publishNotes(bus, 30, KB)
    const other = pulled(bus, {}, { headers: {} } as never)
    await other.pullUntil(() => other.done)
    expect(other.transcript.control('stream_error')).toMatchObject([{ code: 'subscriber_limit_exceeded' }])
    await client.pullUntil(() => client.transcript.control('replay_complete').length > 0)
    expect(client.transcript.ids).toEqual(idsFrom(1, 330))
    await client.leave()
  })

  it.each([
    ['has ended', (bus: EventBus) => bus.end(), 'ended'],
    ['was closed', (bus: EventBus) => bus.close(), 'closed'],
  ])('also where the bus %s meanwhile', async (_name, end, reason) => {
    const bus = makeBus({ maxQueued: 8, ringSize: 10_000 })
    publishNotes(bus, 300, KB)
    const client = pulled(bus, { closeTimeoutMs: 60_000 })
    await client.pull()
    publishNotes(bus, 30, KB)
    end(bus)
    await client.pullUntil(() => client.done)
    expect(client.transcript.ids).toEqual(idsFrom(1, 330))
    expectOneCompleteReplay(client.transcript)
    expect(client.transcript.control('client_evicted')).toEqual([])
    await until(() => client.closes.length === 1)
    expect(client.closes[0]?.reason).toBe(reason)
  })
})

describe('a replay that was outrun by more than the ring holds', () => {
  it('brings the whole ring that it began with, says `client_evicted` and ends', async () => {
    const bus = makeBus({ maxQueued: 8, ringSize: 300 })
    publishNotes(bus, 300, KB)
    const client = pulled(bus)
    await client.pull()
    publishNotes(bus, 1000, KB)
    await client.pullUntil(() => client.done)
    const { transcript } = client
    expect(transcript.ids).toEqual(idsFrom(1, transcript.ids.length))
    expect(transcript.ids.length).toBeGreaterThanOrEqual(300)
    expect(transcript.control('replay_complete')).toEqual([])
    expect(transcript.control('client_evicted')).toMatchObject([
      { reason: 'queue_overflow', droppedAfter: transcript.ids.at(-1) },
    ])
    expect(transcript.blocks.at(-1)?.event).toBe('client_evicted')
    expect(client.closes.map(({ reason }) => reason)).toEqual(['evicted'])

    const next = pulled(bus, {}, { headers: { 'Last-Event-ID': transcript.cursor as string } })
    await next.pullUntil(() => next.transcript.control('replay_complete').length > 0)
    expect(next.transcript.control('state_resync_required')).toMatchObject([
      { reason: 'ring_evicted', lastDeliveredId: transcript.ids.at(-1), earliestAvailableId: 1001 },
    ])
    expect(next.transcript.ids).toEqual(idsFrom(1001, 1300))
    await next.leave()
  })
})

it('a stalled replay is evicted once two later ones hold rings of their own', async () => {
  const bus = makeBus({ ringSize: 300, maxQueued: 10_000, onDiagnostic() {} })
  const clients: ReturnType<typeof pulled>[] = []
  for (const evicted of [0, 0, 1]) {
    publishNotes(bus, 301, KB)
    const client = pulled(bus)
    clients.push(client)
    await client.pullUntil(() => client.transcript.blocks.some(({ data }) => data.includes(KB)))
    expect(bus.stats().evicted).toBe(evicted)
  }
  for (const client of clients.slice(1)) await client.leave()
  bus.close()
})
