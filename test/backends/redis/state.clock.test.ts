import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import type { RedisBus } from '../../../src/backends/redis/index.ts'
import { createProjection, type Snapshot } from '../../../src/extensions/state/index.ts'
import type { BusEvent } from '../../../src/index.ts'
import type { SseStreamOptions } from '../../../src/server/web/index.ts'
import { range } from '../../support/bus/frames.ts'
import type { Stream } from '../../support/http/client.ts'
import { web } from '../../support/http/surfaces.ts'
import { publish, publishTogether } from '../../support/log/shared-bus.ts'
import { loadState, saveState } from '../../support/log/states.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'
import { KEY, lagging, node, pair } from '../../support/redis/bus.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { until, untilAsync, within } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

const shared = sharedRedis()

beforeEach(
  () =>
    void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'], shouldAdvanceTime: true }),
)
afterEach(() => void vi.useRealTimers())

/** Skips to the next save, renewal and safety check. */
const nextSecond = () => vi.advanceTimersByTimeAsync(1000)

async function untilStored(bus: RedisBus, lastEventId: number): Promise<void> {
  await nextSecond()
  await untilAsync(
    async () => (await loadState(bus, 'ids'))?.lastEventId === lastEventId,
    'the state to be stored',
  )
}

/** The key under which the bus stores the states. */
const STATES = `${KEY}:states`

const ids = { initial: [] as number[], reduce: (state: number[], { id }: { id: number }) => [...state, id] }
const last = (events: readonly BusEvent[]) => (events.at(-1) as BusEvent).id

/** What a page with two listeners shows, each time that it changes. */
function shown({ transcript }: Stream): number[][] {
  const states: number[][] = []
  for (const { event, data } of transcript.blocks) {
    const frame = JSON.parse(data)
    if (event === 'snapshot') states.push(frame.data)
    else if (event === 'tick') states.push([...(states.at(-1) ?? []), frame.id])
  }
  return states
}

const open = (bus: RedisBus, snapshot: SseStreamOptions['snapshot']) => web.open(bus, { snapshot })
const shows = (stream: Stream, state: number[]) =>
  until(() => `${shown(stream).at(-1)}` === `${state}`, `${state}`)

/** The state beside the events, as the manual stores it. */
function storedOn({ call }: Pick<RedisServer, 'call'>) {
  const stored = {
    savedId: 0,
    storage: {
      load: async (): Promise<Snapshot<number[]> | null> => JSON.parse(String(await call('GET', 'state'))),
      async save(copy: Snapshot<number[]>) {
        await call('SET', 'state', JSON.stringify(copy))
        stored.savedId = copy.lastEventId
      },
    },
  }
  return stored
}

describeOnRedis('a projection on Redis', () => {
  it('is the same on each node', async () => {
    const [a, b] = await pair(shared().url)
    await publish(a.bus, 3)
    const streams = await Promise.all(
      [a, b].map(async ({ bus }) => open(bus, createProjection(bus, { ...ids, load: () => null }))),
    )
    await publish(b.bus, 3)
    for (const stream of streams) await shows(stream, range(1, 6))
  })

  it('may be behind, and ahead of the node that a client comes to', async () => {
    const server = shared()
    const ahead = await node(server.url)
    const behind = await lagging(server)
    const [newer, older] = [ahead, behind].map(({ bus }) =>
      createProjection(bus, { ...ids, load: () => null }),
    )
    await publish(ahead.bus, 4)
    await until(() => newer?.lastEventId === 4)
    const streams = [await open(ahead.bus, older), await open(behind.bus, newer)]
    await publish(ahead.bus, 2)
    behind.release()
    for (const stream of streams) {
      await shows(stream, range(1, 6))
      for (const state of shown(stream)) expect(state).toEqual(range(1, state.length))
    }
  })

  it('begins anew with a stream that begins anew', async () => {
    const server = shared()
    const { bus } = await node(server.url)
    const { epoch } = bus
    const projection = createProjection(bus, { ...ids, load: () => null })
    const stream = await open(bus, projection)
    await publish(bus, 4)
    await shows(stream, range(1, 4))
    await server.call('DEL', KEY)
    await publish(bus, 2)
    await shows(stream, [1, 2])
    expect(projection.epoch).not.toBe(epoch)
    expect(stream.transcript.control('state_resync_required')).toMatchObject([{ snapshot: true }])
  })

  it('goes on from its saved state when every process is new and the first events are gone', async () => {
    const server = shared()
    const stored = storedOn({ call: (...args) => server.call(...args) })
    const options = { ringSize: 5 }
    const first = await node(server.url, options)
    const old = createProjection(first.bus, { ...ids, ...stored.storage })
    await old.ready
    const head = last(await publishTogether(first.bus, 1200))
    await nextSecond()
    await until(() => stored.savedId === head)
    await publish(first.bus, 3)
    await first.bus.close()
    const { bus } = await node(server.url, options)
    const projection = createProjection(bus, { ...ids, ...stored.storage })
    await projection.ready
    expect(projection.value).toEqual(range(1, head + 3))
  })

  it('has its state stored by the bus, for every node, as long as the stream lives', async () => {
    const server = shared()
    const options = { ringSize: 5, ttlMs: 3000 }
    const first = await node(server.url, options)
    const old = createProjection(first.bus, { ...ids, storeAs: 'ids' })
    await old.ready
    const head = last(await publishTogether(first.bus, 1200))
    await untilStored(first.bus, head)
    await first.bus.close()
    // A node that only publishes has no projection, and keeps the state alive all the same.
    const publisher = await node(server.url, options)
    await server.call('PEXPIRE', STATES, '2500')
    await nextSecond()
    await untilAsync(async () => Number(await server.call('PTTL', STATES)) > 2500, 'a renewal')
    await publisher.bus.close()
    const { bus } = await node(server.url, options)
    const projection = createProjection(bus, { ...ids, storeAs: 'ids' })
    await projection.ready
    expect(projection.value).toEqual(range(1, head))
  })

  it('does not keep a bus from closing while Redis hangs', async () => {
    const server = await RedisServer.start()
    const { bus } = await node(server.url, { timeoutMs: 100 })
    const projection = createProjection(bus, { ...ids, storeAs: 'ids' })
    await projection.ready
    await publish(bus, 1)
    server.pause()
    const closing = bus.close()
    // Long before the connection is taken for dead.
    await nextSecond()
    await within(closing, 'the bus to close')
  })

  it('asks `load` if the stream has begun anew', async () => {
    const server = shared()
    const { bus } = await node(server.url)
    const load = () => ({ data: [0], lastEventId: 0 })
    const projection = createProjection(bus, { ...ids, storeAs: 'ids', load })
    await projection.ready
    await publish(bus, 2)
    await untilStored(bus, 2)
    await server.call('DEL', KEY)
    await publish(bus, 1)
    await until(() => projection.epoch === bus.epoch && projection.lastEventId === 1)
    expect(projection.value).toEqual([0, 1])
  })

  it('keeps its state if the stored one is lost together with the epoch', async () => {
    const server = shared()
    const { bus } = await node(server.url, { ringSize: 5 })
    const { epoch } = bus
    const projection = createProjection(bus, { ...ids, storeAs: 'ids' })
    await projection.ready
    const head = last(await publishTogether(bus, 1200))
    await untilStored(bus, head)
    await server.call('DEL', STATES)
    // As a failover does that has lost nothing else.
    await server.call('XGROUP', 'DESTROY', KEY, `epoch:${epoch}`)
    await nextSecond()
    await until(() => bus.epoch !== epoch)
    await projection.ready
    await publish(bus, 1)
    expect(projection).toMatchObject({ value: range(1, head + 1), epoch: bus.epoch })
  })

  it('keeps what `load` has brought over a failover, also where the stream has its first event', async () => {
    const server = shared()
    const { bus } = await node(server.url)
    const { epoch } = bus
    const load = () => ({ data: [0], lastEventId: 0 })
    const projection = createProjection(bus, { ...ids, storeAs: 'ids', load })
    await projection.ready
    await publish(bus, 2)
    await untilStored(bus, 2)
    await server.call('XGROUP', 'DESTROY', KEY, `epoch:${epoch}`)
    await nextSecond()
    await until(() => bus.epoch !== epoch)
    await projection.ready
    await publish(bus, 1)
    expect(projection.value).toEqual([0, 1, 2, 3])
  })

  it.each(['before', 'after'])(
    'shares nothing with a bus that is named like its hash, and opened %s it',
    async (when) => {
      const server = shared()
      const options = { ttlMs: 3000, ringSize: 5 }
      const odd = when === 'before' ? await node(server.url, { key: STATES }) : undefined
      for (let run = 1; run <= 2; run++) {
        const { bus } = await node(server.url, options)
        const projection = createProjection(bus, { ...ids, storeAs: 'ids' })
        await projection.ready
        await publishTogether(bus, 1100)
        expect(projection.value).toEqual(range(1, run * 1100))
        await bus.close()
      }
      if (odd) expect([last(await publish(odd.bus, 1)), await server.call('PTTL', STATES)]).toEqual([1, -1])
      else await expect(node(server.url, { key: STATES })).rejects.toMatchObject({ code: 'key_conflict' })
    },
  )

  it('outlives a stream that a publish extends just before the next renewal', async () => {
    const server = await RedisServer.start()
    const ttlMs = 3_600_000
    const { bus } = await node(server.url, { ttlMs })
    await createProjection(bus, { ...ids, storeAs: 'ids' }).ready
    await untilStored(bus, last(await publish(bus, 1)))
    const ttlOf = async (key: string) => Number(await server.call('PTTL', key))
    // As if a renewal period had passed on the server.
    for (const key of [KEY, STATES]) await server.call('PEXPIRE', key, `${(await ttlOf(key)) - ttlMs / 3}`)
    await publish(bus, 1)
    expect(await ttlOf(STATES)).toBeGreaterThan(await ttlOf(KEY))
    await bus.close()
    expect(await ttlOf(STATES)).toBeGreaterThan(await ttlOf(KEY))
  })

  it('goes on from its saved state after a failover that has lost events', async () => {
    const primary = await RedisServer.start()
    const replica = await primary.replica()
    const proxy = await chaosProxy(primary.port)
    const stored = storedOn({
      call: (...args) => (proxy.target === replica.port ? replica : primary).call(...args),
    })
    const { bus } = await node(`redis://127.0.0.1:${proxy.port}`, { ringSize: 5 })
    const { epoch } = bus
    const projection = createProjection(bus, { ...ids, ...stored.storage })
    await projection.ready
    const head = last(await publishTogether(bus, 1200))
    await nextSecond()
    await until(() => stored.savedId === head)
    await replica.follow(primary)
    await replica.promote()
    await publish(bus, 4)
    await primary.kill()
    proxy.target = replica.port
    proxy.cut()
    await publish(bus, 2)
    await until(() => projection.epoch !== epoch && projection.lastEventId === head + 2)
    expect(projection.value).toEqual(range(1, head + 2))
    await shows(await open(bus, projection), range(1, head + 2))
  })

  it('loads its state again after a gap, or ends', async () => {
    const server = shared()
    const options = { ringSize: 5 }
    const other = await node(server.url, options)
    const late = await lagging(server, options)
    const load = async (): Promise<Snapshot<number[]>> => {
      const { lastEventId } = other.bus
      return { data: range(1, lastEventId), lastEventId }
    }
    const loaded = createProjection(late.bus, { ...ids, load })
    const lost = createProjection(late.bus, { ...ids, load: () => null })
    await Promise.all([loaded.ready, lost.ready])
    const head = last(await publishTogether(other.bus, 1200))
    late.release()
    await until(() => loaded.lastEventId === head)
    expect(loaded.value).toEqual(range(1, head))
    await expect(lost.ready).rejects.toMatchObject({ code: 'snapshot_too_old' })
    const stream = await open(late.bus, lost)
    await until(() => stream.ended)
    expect(stream.transcript.control('stream_error')).toMatchObject([{ code: 'snapshot_too_old' }])
    await shows(await open(late.bus, loaded), range(1, head))
  })
})

describeOnRedis('a stored state', () => {
  it('costs a short-lived bus that has none no repeated renewal', async () => {
    const renewals: unknown[] = []
    const client = meddled(shared().url, (args, send) => {
      if (operationOf(args) === 'renew') renewals.push(args[4])
      return send(args)
    })
    for (const expected of [[], [STATES, `${STATES}{${KEY}}`]]) {
      const { bus } = await node(shared().url, { client, ttlMs: 600_000 })
      await publish(bus, 1)
      await bus.catchUp()
      await bus.close()
      expect(renewals).toEqual(expected)
    }
  })

  it.each([
    ['itself', 0],
    ['another bus', 30_000],
  ])('that %s has saved expires a minute after the stream of a bus that closes', async (saver, openMs) => {
    const server = shared()
    const [a, b] = await pair(server.url, { ttlMs: 600_000, checkIntervalMs: Infinity })
    await saveState((saver === 'itself' ? a : b).bus, 'ids', { data: [], lastEventId: 0, epoch: a.bus.epoch })
    await b.bus.catchUp()
    await vi.advanceTimersByTimeAsync(openMs)
    await server.call('PERSIST', STATES)
    await a.bus.close()
    const expiryOf = async (key: string) => Number(await server.call('PEXPIRETIME', key))
    expect(Math.round(((await expiryOf(STATES)) - (await expiryOf(KEY))) / 60_000)).toBe(1)
  })

  it('is not replaced by one of a stream that is gone', async () => {
    const server = shared()
    const { bus } = await node(server.url)
    await publish(bus, 4)
    const stored = { data: 'stored', lastEventId: 3, epoch: bus.epoch }
    await saveState(bus, 'ids', stored)
    await server.call('DEL', KEY)
    // The bus has not noticed yet.
    await saveState(bus, 'ids', { ...stored, data: 'gone', lastEventId: 4 })
    expect(await loadState(bus, 'ids')).toEqual(stored)
  })
})
