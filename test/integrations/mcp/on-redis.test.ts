import { expect, test } from 'vitest'
import { createEventStore, isUnknown, numbers, replay, storeNotes } from '../../support/mcp/mcp.ts'
import { KEY, node, pair } from '../../support/redis/bus.ts'
import { meddled } from '../../support/redis/client.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'

const NAMESPACE = 'mcp'

describeOnRedis('an event store on a Redis bus', () => {
  test('replays on one node what was stored on the other, in order and of that stream only', async () => {
    const server = await RedisServer.start()
    const [one, other] = await pair(server.url)
    const here = createEventStore({ namespace: NAMESPACE, bus: one.bus })
    const there = createEventStore({ namespace: NAMESPACE, bus: other.bus })
    const [first] = await storeNotes(here, 'a', 0)
    await storeNotes(there, 'b', 'of another stream')
    await storeNotes(here, 'a', ...numbers(1, 20))
    await storeNotes(there, 'a', ...numbers(21, 40))
    for (const store of [here, there]) {
      expect(await replay(store, first as string)).toMatchObject({ stream: 'a', notes: numbers(1, 40) })
    }
  })

  test('replays on a node that has missed the announcements what the other one had stored', async () => {
    const server = await RedisServer.start()
    const { bus } = await node(server.url)
    const behind = await node(server.url, {
      client: meddled(
        server.url,
        (args, send) => send(args),
        () => false,
      ),
    })
    const [first] = await storeNotes(createEventStore({ namespace: NAMESPACE, bus }), 'a', ...numbers(0, 9))
    const there = createEventStore({ namespace: NAMESPACE, bus: behind.bus })
    expect((await replay(there, first as string)).notes).toEqual(numbers(1, 9))
  })

  test('resumes a quiet stream on either node, until a later message of that stream is dropped', async () => {
    const server = await RedisServer.start()
    const one = await node(server.url, { ringSize: 3 })
    const other = await node(server.url, { ringSize: 3 })
    const here = createEventStore({ namespace: NAMESPACE, bus: one.bus })
    const there = createEventStore({ namespace: NAMESPACE, bus: other.bus })
    const busy = createEventStore({ namespace: 'busy', bus: other.bus })
    const fillRing = async (): Promise<void> => {
      for (const n of numbers(1, 5)) {
        await storeNotes(busy, 's', n)
        await one.bus.catchUp()
      }
    }
    const [id = ''] = await storeNotes(here, 's', 1)
    await fillRing()
    await storeNotes(there, 's', 2)
    for (const store of [here, there]) expect((await replay(store, id)).notes).toEqual([2])
    await fillRing()
    for (const store of [here, there]) expect(await isUnknown(store, id)).toBe(true)
  })

  test('refuses an ID on a node that never saw the dropped messages', async () => {
    const server = await RedisServer.start()
    const { bus } = await node(server.url, { ringSize: 3 })
    const client = meddled(
      server.url,
      (args, send) => send(args),
      () => false,
    )
    const behind = await node(server.url, { ringSize: 3, client })
    const here = createEventStore({ namespace: NAMESPACE, bus })
    const there = createEventStore({ namespace: NAMESPACE, bus: behind.bus })
    const [id = ''] = await storeNotes(there, 's', 1)
    await storeNotes(here, 's', 2)
    await Promise.all(numbers(1, 5000).map((n) => storeNotes(here, 'busy', n)))
    expect(await isUnknown(there, id)).toBe(true)
  })

  test('keeps namespaces on one bus apart', async () => {
    const server = await RedisServer.start()
    const { bus } = await node(server.url)
    const mine = createEventStore({ namespace: 'mine', bus })
    const yours = createEventStore({ namespace: 'yours', bus })
    const [id] = await storeNotes(mine, 's', 1, 2)
    await storeNotes(yours, 's', 'foreign')
    expect((await replay(mine, id as string)).notes).toEqual([2])
    expect(await isUnknown(yours, id as string)).toBe(true)
  })

  test('knows nothing of an id whose stream was deleted, on either node', async () => {
    const server = await RedisServer.start()
    const [one, other] = await pair(server.url)
    const stores = [one, other].map(({ bus }) => createEventStore({ namespace: NAMESPACE, bus }))
    const [id] = await storeNotes(stores[0] as (typeof stores)[0], 's', 1, 2)
    await server.call('DEL', KEY)
    for (const store of stores) expect(await isUnknown(store, id as string)).toBe(true)
  })

  test('knows nothing of an id whose successor has left the ring', async () => {
    const server = await RedisServer.start()
    const { bus } = await node(server.url, { ringSize: 3 })
    const store = createEventStore({ namespace: NAMESPACE, bus })
    const [gone, , kept] = await storeNotes(store, 's', ...numbers(1, 5))
    expect(await isUnknown(store, gone as string)).toBe(true)
    expect((await replay(store, kept as string)).notes).toEqual([4, 5])
  })
})
