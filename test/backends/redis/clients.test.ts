import { AsyncLocalStorage } from 'node:async_hooks'
import { Redis } from 'ioredis'
import { createClient, createSentinel } from 'redis'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createRedisBus, type RedisClient } from '../../../src/backends/redis/index.ts'
import { Follower, last, type Node, publish } from '../../support/log/shared-bus.ts'
import { KEY, node } from '../../support/redis/bus.ts'
import { describeOnRedis, sharedRedis } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

const shared = sharedRedis()

async function nodeRedis(url = shared().url) {
  const client = await createClient({ url }).connect()
  onTestFinished(() => void (client.isOpen && client.destroy()))
  return client
}

async function ioRedis(url = shared().url) {
  const client = new Redis(url, { lazyConnect: true })
  onTestFinished(() => client.disconnect())
  await client.connect()
  return client
}

/** The databases that have the stream. */
async function databases(): Promise<string[]> {
  return String(await shared().call('INFO', 'keyspace')).match(/^db\d+/gm) ?? []
}

describeOnRedis('the database that a client has selected', () => {
  describe.each([nodeRedis, ioRedis])('with $name', (connect) => {
    it('is kept by each bus, through later selections and reconnects', async () => {
      const client = await connect(`${shared().url}/5`)
      const tenants: Node[] = []
      for (const database of [1, 2, 0]) {
        await client.select(database)
        tenants.push(await node('', { client }))
      }
      await client.select(3)
      await shared().call('CLIENT', 'KILL', 'TYPE', 'pubsub')
      for (const { bus } of tenants) expect(last(await publish(bus, 1)).id).toBe(1)
      expect(await databases()).toEqual(['db0', 'db1', 'db2'])
    })

    it('keeps stored and ephemeral events from the others, and shares them with a client configured for it', async () => {
      const senders: Node[] = []
      for (const database of [2, 1]) {
        const client = await connect()
        await client.select(database)
        senders.push(await node('', { client }))
      }
      const { bus } = await node(`${shared().url}/1`, { checkIntervalMs: Infinity })
      const follower = new Follower(bus)
      const heard: unknown[] = []
      bus.subscribe({ onEphemeral: ({ data }) => heard.push(data) })
      for (const [data, sender] of senders.entries()) {
        sender.bus.publishEphemeral({ type: 'typing', data })
        await sender.bus.publish({ type: 'said', data })
      }
      await until(() => follower.events.length > 0)
      expect([follower.events.map(({ data }) => data), heard]).toEqual([[1], [1]])
    })
  })

  type Client = Awaited<ReturnType<typeof nodeRedis>>
  it.each<[string, (client: Client) => Promise<unknown>]>([
    ['in a transaction', (client) => client.multi().select(4).exec()],
    ['by a raw command', (client) => client.sendCommand(['SELECT', '4'])],
    ['before it was closed', (client) => client.select(4).then(() => client.close())],
    ['before it subscribed', (client) => client.select(4).then(() => client.subscribe('news', () => {}))],
    [
      'before it blocked',
      (client) => client.select(4).then(() => void client.blPop('jobs', 0).catch(() => {})),
    ],
  ])('is found with redis if it was selected %s', async (_, select) => {
    const client = await nodeRedis()
    await select(client)
    const { reports } = await node('', { client })
    expect([await databases(), reports]).toEqual([['db4'], []])
  })

  it('is found with redis if it was selected while the client was connecting', async () => {
    const client = createClient({ url: shared().url })
    onTestFinished(() => client.destroy())
    await Promise.all([client.connect(), client.select(4), node('', { client })])
    expect(await databases()).toEqual(['db4'])
  })

  it('is reported as unknown, once, if neither the library nor the server tells', async () => {
    const client = Object.assign(await nodeRedis(), {
      sendCommand: () => Promise.reject(new Error('NOPERM client|info')),
    })
    const nodes = [await node('', { client }), await node('', { client })]
    expect(nodes.flatMap(({ reports }) => reports)).toMatchObject([{ error: { code: 'database_unknown' } }])
  })
})

describeOnRedis('a changed password', () => {
  let users = 0

  async function user() {
    const auth = { username: `user${++users}`, password: 'old' }
    await shared().call('ACL', 'SETUSER', auth.username, 'on', '>old', '~*', '&*', '+@all')
    const rotate = async () => {
      await shared().call('ACL', 'SETUSER', auth.username, 'resetpass', '>new')
      await shared().call('CLIENT', 'KILL', 'USER', auth.username)
    }
    return { auth, rotate }
  }

  it('is taken from a credentials provider, in the async context of the call that passed the client', async () => {
    const { auth, rotate } = await user()
    const storage = new AsyncLocalStorage<string>()
    const callers = new Set<string | undefined>()
    const credentials = async () => {
      callers.add(storage.getStore())
      return auth
    }
    const credentialsProvider = { type: 'async-credentials-provider', credentials } as const
    const open = (name: string) =>
      storage.run(name, () => node('', { client: createClient({ url: shared().url, credentialsProvider }) }))
    const [ann, bob] = [await open('ann'), await open('bob')]
    expect([...callers]).toEqual(['ann'])
    await ann.bus.close()
    callers.clear()
    auth.password = 'new'
    await rotate()
    await storage.run('eve', () => publish(bob.bus, 1))
    expect([...callers]).toEqual(['bob'])
  })

  it.each<[string, (auth: object) => RedisClient]>([
    ['redis', (auth) => createClient({ url: shared().url, ...auth })],
    ['ioredis', (auth) => new Redis(shared().port, { ...auth, lazyConnect: true })],
  ])(
    "is taken from each bus's own client of %s, even if it shared connections with another",
    async (_, create) => {
      const { auth, rotate } = await user()
      const clients = [create(auth), create(auth), create(auth)]
      const nodes: Node[] = []
      for (const client of clients) nodes.push(await node('', { client }))
      const [first, stale, third] = nodes as [Node, Node, Node]
      const follower = new Follower(third.bus)
      await rotate()
      await until(() => nodes.every(({ changes }) => changes.length > 0))

      Object.assign(clients[2]?.options ?? {}, { password: 'new' })
      await publish(third.bus, 1)
      Object.assign(clients[0]?.options ?? {}, { password: 'new' })
      expect((await follower.upTo(last(await publish(first.bus, 1)))).events).toHaveLength(2)
      expect(stale.changes).toEqual(['backend_unavailable'])
    },
  )
})

describeOnRedis('the diagnostics of buses that share connections', () => {
  it('run in the async context of the call that opened each', async () => {
    const storage = new AsyncLocalStorage<string>()
    const client = createClient({ url: shared().url })
    const seen: string[] = []
    for (const name of ['ann', 'bob']) {
      const onDiagnostic = () => seen.push(`${name} as ${storage.getStore()}`)
      await storage.run(name, () => node('', { client, key: `${KEY}:${name}`, onDiagnostic }))
    }
    await shared().call('CLIENT', 'KILL', 'TYPE', 'pubsub')
    await until(() => seen.length === 4)
    expect(seen.sort()).toEqual(['ann as ann', 'ann as ann', 'bob as bob', 'bob as bob'])
  })
})

it.each(['_execute', '_keyPrefix'])(
  'refuses a sentinel client with a prefix that lacks %s',
  async (member) => {
    const sentinel = createSentinel({ name: 'primary', sentinelRootNodes: [], keyPrefix: 'app:' })
    const client = new Proxy(sentinel, {
      has: (target, name) => name !== member && name in target,
      get: (target, name) => (name === member || name === '_self' ? undefined : Reflect.get(target, name)),
    })
    await expect(createRedisBus({ client, key: KEY })).rejects.toMatchObject({
      code: 'invalid_argument',
      message: expect.stringContaining('this version of redis'),
    })
  },
)
