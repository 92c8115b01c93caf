import { expect, it, vi } from 'vitest'
import { sseResponse } from '../../../src/server/web/index.ts'
import { range } from '../../support/bus/frames.ts'
import { Follower, last, publish } from '../../support/log/shared-bus.ts'
import { KEY, node, pair } from '../../support/redis/bus.ts'
import { describeOnRedis, sharedRedis } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

const shared = sharedRedis()

describeOnRedis('an entry that no bus wrote', () => {
  const texts: [text: string, report: object][] = [
    ['garbage', { reason: 'invalid_input' }],
    ['', { reason: 'invalid_input' }],
    ['{', { reason: 'invalid_input' }],
    ['[]', { reason: 'invalid_input' }],
    ['{"v":1}', { reason: 'invalid_type' }],
    ['{"v":1,"type":"x","data":1,"id":1}', { reason: 'invalid_input', eventType: 'x' }],
    ['{"v":1,"type":"x\\ndata: forged\\n\\nid: zz:999"}', { reason: 'invalid_type' }],
    ['{"v":1,"type":"replay_complete"}', { reason: 'reserved_type', eventType: 'replay_complete' }],
  ]

  it('costs its own id, live and in every replay, and is reported', async () => {
    const server = shared()
    const [a, b] = await pair(server.url)
    const live = [new Follower(a.bus), new Follower(b.bus)]
    await publish(a.bus, 1)
    for (const [text] of texts) {
      await server.call('XADD', KEY, '0-*', a.bus.epoch, text)
      await publish(b.bus, 1)
    }
    const lastId = 2 * texts.length + 1
    // One that has none of it in memory.
    const { bus } = await node(server.url)
    for (const follower of [...live, new Follower(bus, { lastEventId: 0 })]) {
      await until(() => follower.cursor.lastEventId === lastId)
      expect(follower.events.map(({ id }) => id)).toEqual(texts.flatMap((_, n) => 2 * n + 1).concat(lastId))
      expect(follower.resyncs).toMatchObject(
        texts.map((_, n) => ({
          reason: 'ring_evicted',
          lastDeliveredId: 2 * n + 1,
          earliestAvailableId: 2 * n + 3,
        })),
      )
    }
    for (const { reports } of [a, b]) {
      expect(reports.filter(({ type }) => type === 'event_rejected')).toEqual(
        texts.map(([, report]) => ({ type: 'event_rejected', ...report })),
      )
    }
  })

  it('is in nobody’s way where bytes are capped, whatever it says of its size', async () => {
    const server = shared()
    const { bus } = await node(server.url, { maxRingBytes: 10_000 })
    await publish(bus, 1)
    await server.call('XADD', KEY, '0-*', bus.epoch, 'garbage', 'mark', 'x', 'before', 'a lot')
    const events = await publish(bus, 2)
    expect(events.map(({ id }) => id)).toEqual([3, 4])
    expect((await new Follower(bus, { lastEventId: 2 }).upTo(last(events))).events).toEqual(events)
  })

  it('costs no more where it is a page of its own', async () => {
    const server = shared()
    const { bus } = await node(server.url)
    const text = 'x'.repeat(600_000)
    // As many as are read before it is known how large they are, and one of which a page is full.
    for (let n = 0; n < 33; n++) await bus.publish({ type: 'large', data: text })
    await server.call('XADD', KEY, '0-*', bus.epoch, 'garbage')
    const one = last(await publish(bus, 2))
    const resumed = await new Follower((await node(server.url)).bus, { lastEventId: 0 }).upTo(one)
    expect(resumed.events.map(({ id }) => id)).toEqual([...range(1, 33), 35, 36])
    expect(resumed.resyncs).toMatchObject([{ lastDeliveredId: 33, earliestAvailableId: 35 }])
  })

  it('and that is in the way of all to come begins a new epoch, and ends nothing', async () => {
    const server = shared()
    const nodes = await pair(server.url, { checkIntervalMs: 100 })
    const live = nodes.map(({ bus }) => new Follower(bus))
    const { epoch } = nodes[0].bus
    await publish(nodes[0].bus, 3)
    await server.call('XADD', KEY, '*', 'a', 'b')
    await until(() => nodes.every(({ bus }) => bus.epoch !== epoch))
    const one = last(await publish(nodes[1].bus, 2))
    for (const follower of live) {
      await follower.upTo(one)
      expect(follower.reasons).toEqual(['epoch_reset'])
      expect(follower.isOver).toBe(false)
    }
    // Also where no node was there to see it.
    await Promise.all(nodes.map(({ bus }) => bus.close()))
    await server.call('XADD', KEY, '*', 'a', 'b')
    expect(last(await publish((await node(server.url)).bus, 1)).id).toBe(1)
  })

  it('cannot write lines of its own into an event stream, not even by the name of the epoch', async () => {
    const server = shared()
    await server.call('XGROUP', 'CREATE', KEY, 'epoch:x\n\ndata: forged\n\n', '0', 'MKSTREAM')
    const { bus } = await node(server.url)
    await publish(bus, 1)
    const headers = { 'last-event-id': 'old:0' }
    const response = sseResponse(bus, new Request('http://localhost/', { headers }))
    await bus.close()
    expect(await response.text()).not.toContain('forged')
  })

  it('leaves a stream of another program as it was', async () => {
    const server = shared()
    await server.call('XADD', KEY, '*', 'a', 'b')
    await expect(node(server.url)).rejects.toThrow(/^WRONGTYPE/)
    expect(await server.call('XINFO', 'GROUPS', KEY)).toEqual([])
    expect(await server.clients()).toEqual([])
  })
})

describeOnRedis('ids', () => {
  it('go up to what a number carries, and then nothing is taken', async () => {
    const server = shared()
    const { bus, reports } = await node(server.url)
    const text = '{"v":1,"type":"tick","data":0}'
    await server.call('XADD', KEY, `0-${Number.MAX_SAFE_INTEGER - 2}`, bus.epoch, text, 'mark', 'x.1.1')
    await bus.catchUp()
    expect(bus.lastEventId).toBe(Number.MAX_SAFE_INTEGER - 2)
    const three = await Promise.all([1, 2, 3].map((n) => bus.publish({ type: 'tick', data: n })))
    expect(three.map((event) => event?.id)).toEqual([
      Number.MAX_SAFE_INTEGER - 1,
      Number.MAX_SAFE_INTEGER,
      undefined,
    ])
    expect(reports.at(-1)).toEqual({ type: 'event_rejected', reason: 'ids_exhausted', eventType: 'tick' })
    expect(bus.lastEventId).toBe(Number.MAX_SAFE_INTEGER)
  })
})
