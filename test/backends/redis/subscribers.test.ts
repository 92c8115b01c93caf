import { expect, it, vi } from 'vitest'
import { AwaitService, handleEvents } from '../../../src/extensions/router/index.ts'
import type { BusEvent } from '../../../src/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { read, rest } from '../../conformance/world.ts'
import { complete, DONE, range, resync } from '../../support/bus/frames.ts'
import { Follower, publish, publishTogether } from '../../support/log/shared-bus.ts'
import { KEY, lagging, node } from '../../support/redis/bus.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { describeOnRedis, sharedRedis } from '../../support/redis/server.ts'
import { until, within } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

const shared = sharedRedis()

const resuming = { maxQueued: 4, warnings: false, onEvicted: 'resume', label: 'slow' } as const

describeOnRedis('a subscriber that is behind its queue', () => {
  /** Has `count` events of which the subscriber has only four in its queue. */
  async function behind(count: number) {
    const server = shared()
    const { bus, reports } = await node(server.url)
    const subscription = bus.subscribe(resuming)
    await publishTogether(bus, count)
    expect(subscription.queued).toBe(4)
    return { server, bus, reports, subscription }
  }

  /** More events than a node has in memory. */
  const MANY = 1500

  it.each(['read', 'closed'])(
    'goes on in the new epoch of a stream that was deleted, and is %s',
    async (how) => {
      const { server, bus, reports, subscription } = await behind(10)
      const { epoch } = bus
      await server.call('DEL', KEY)
      await bus.catchUp()
      expect(bus.epoch).not.toBe(epoch)
      await publish(bus, 7)
      if (how === 'closed') await bus.close()
      const told = resync('epoch_reset', 4, 1, { epoch: bus.epoch, detail: 'epoch_mismatch' })
      expect(await read(subscription, 12)).toEqual([...range(1, 4), told, ...range(1, 7)])
      expect(bus.stats().resyncs).toBe(1)
      expect(reports).toEqual([{ type: told.type, label: 'slow', data: expect.anything() }])
    },
  )

  it('is told where events are missing in what it reads from Redis', async () => {
    const { server, bus, subscription } = await behind(MANY)
    await server.call('XDEL', KEY, ...range(100, 110).map((id) => `0-${id}`))
    await server.call('XDEL', KEY, ...range(300, 310).map((id) => `0-${id}`))
    const gap = (last: number) => resync('ring_evicted', last, last + 12, { epoch: bus.epoch })
    const frames = [...range(1, 99), gap(99), ...range(111, 299), gap(299), ...range(311, MANY)]
    expect(await read(subscription, frames.length)).toEqual(frames)
  })

  it('has what the node has in memory where the bus is closed meanwhile', async () => {
    const { bus, subscription } = await behind(MANY)
    await bus.close()
    const first = MANY - 1024 + 1
    // The event that did not fit into the queue is in memory too.
    const gap = resync('ring_evicted', 5, first, { epoch: bus.epoch })
    expect(await rest(subscription)).toEqual([...range(1, 5), gap, ...range(first, MANY), DONE])
  })
})

describeOnRedis('a replay of a bus that is closed at once', () => {
  it('gives what this node has', async () => {
    const server = shared()
    const { bus } = await node(server.url)
    await publish(bus, 3)
    const streams = [1, 9].map((lastEventId) => bus.subscribe({ lastEventId }))
    const all = bus.subscribe({ from: 'earliest' })
    await bus.close()
    expect(await Promise.all(streams.map(rest))).toEqual([[2, 3, complete(2, 3), 'done'], ['done']])
    expect(streams.map(({ position }) => position)).toEqual([3, 9])
    expect(await read(all, 4)).toEqual([...range(1, 3), complete(3, 3)])
  })
})

describeOnRedis('a node that has not read the newest event', () => {
  it('is given one that is larger than the byte cap all the same, when it looks at the stream before', async () => {
    const server = shared()
    const options = { maxRingBytes: 500 }
    const { bus, release } = await lagging(server, options)
    const other = await node(server.url, options)
    const live = new Follower(bus)
    await publish(other.bus, 1)
    const large = (await other.bus.publish({ type: 'tick', data: 'x'.repeat(1000) })) as BusEvent
    // Looks, and is told that the event is gone for whoever comes.
    const resumed = new Follower(bus, { lastEventId: 0 })
    await until(() => resumed.resyncs.length === 1)
    release()
    await live.upTo(large)
    expect([live.events.at(-1)?.id, bus.lastEventId, bus.earliestAvailableId]).toEqual([2, 2, 3])
  })
})

/** A node that has nothing of the stream in memory, and whose pages come when they are released. */
async function waiting(options = {}) {
  const server = shared()
  const other = await node(server.url)
  const events = await publish(other.bus, 5)
  await other.bus.publish({ type: 'reply.accept' })
  let release = () => {}
  const released = new Promise<void>((resolve) => {
    release = resolve
  })
  const client = meddled(server.url, async (args, send) => {
    if (operationOf(args) === 'read') await released
    return send(args)
  })
  const { bus } = await node(server.url, { client, ...options })
  return { bus, other: other.bus, events, release }
}

describeOnRedis('whoever waits for a replay that is read from Redis', () => {
  it('is not sent away by live traffic meanwhile: SSE', async () => {
    const { bus, other, release } = await waiting({ maxQueued: 4 })
    const headers = { 'last-event-id': `${bus.epoch}:1` }
    const response = sseResponse(bus, new Request('http://localhost/', { headers }))
    const reader = (response.body as ReadableStream<Uint8Array>).getReader()
    const decoder = new TextDecoder()
    let text = ''
    const ids = () => [...text.matchAll(/^id: \S+:(\d+)$/gm)].map(([, id]) => Number(id))
    const reading = (async () => {
      while (ids().length < 15) {
        const { value, done } = await reader.read()
        if (done) break
        text += decoder.decode(value)
      }
    })()
    await publish(other, 10)
    await until(() => bus.lastEventId === 16)
    release()
    await within(reading, 'the whole of the replay')
    expect(ids()).toEqual(range(2, 16))
    expect(text).not.toContain('client_evicted')
    await reader.cancel()
  })

  it('gets it though the bus is ended meanwhile: SSE, a handler, a wait', async () => {
    const { bus, other, release } = await waiting()
    const headers = { 'last-event-id': `${bus.epoch}:1` }
    const response = sseResponse(bus, new Request('http://localhost/', { headers }))
    const seen: number[] = []
    handleEvents(bus, { lastEventId: 0 }, ({ id }) => seen.push(id))
    const waits = new AwaitService(bus)
    const reply = waits.await({ type: 'reply.*', since: 0 })
    await other.end()
    await until(() => bus.ended)
    release()
    const text = await within(response.text(), 'the stream to end')
    expect([...text.matchAll(/^id: \S+:(\d+)$/gm)].map(([, id]) => Number(id))).toEqual(range(2, 6))
    expect(text).toContain('replay_complete')
    await until(() => seen.length === 6)
    expect(seen).toEqual(range(1, 6))
    expect((await within(reply, 'the reply')).event.id).toBe(6)
  })

  it('is not overtaken by more replies than its queue has room for: a wait', async () => {
    const { bus, other, release } = await waiting({ maxQueued: 4 })
    const reply = new AwaitService(bus).await({ type: 'reply.*', path: 'mine', since: 0 })
    for (let n = 0; n < 8; n++) await other.publish({ type: 'reply.accept', path: 'other' })
    const mine = await other.publish({ type: 'reply.accept', path: 'mine' })
    await until(() => bus.lastEventId === mine?.id)
    release()
    expect((await within(reply, 'the reply')).event).toEqual(mine)
  })
})
