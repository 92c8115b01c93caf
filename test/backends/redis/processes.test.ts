import { createClient } from 'redis'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createRedisBus } from '../../../src/backends/redis/index.ts'
import { connectBus } from '../../../src/client/index.ts'
import { type BusEvent, isControlFrame } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { Follower, last, publish, saidBy } from '../../support/log/shared-bus.ts'
import { type ChaosProxy, chaosProxy } from '../../support/network/chaos-proxy.ts'
import { Program } from '../../support/programs.ts'
import { node, separateClient } from '../../support/redis/bus.ts'
import { describeOnRedis, type RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { until, untilAsync, within } from '../../support/until.ts'

const shared = sharedRedis()

/** Buses that one process has open. */
const BUSES = Number(process.env.REDIS_BUSES ?? 300)

const CLIENTS = Number(process.env.REDIS_CLIENTS ?? 10)
const EVENTS = Number(process.env.REDIS_EVENTS ?? 2000)
/** Long enough for the largest figures that the environment may ask for. */
const TIMEOUT = 600_000
const CUT_MS = Number(process.env.REDIS_CUT_MS ?? 200)
vi.setConfig({ testTimeout: TIMEOUT })

/** Events that each node publishes in one go. */
const SHARE = 250

const LOSSES = new Set(['state_resync_required', 'stream_error'])

interface Site {
  readonly program: Program
  readonly port: number
  readonly epoch: string
}

/** One client for good, however often its connection is cut. That it is slow is told, and is no fault. */
class Client {
  readonly events: BusEvent[] = []
  /** Frames that say of something that it is lost. */
  readonly losses: string[] = []
  connections = 0
  readonly #over: Promise<void>

  constructor(url: string, cursor: string) {
    const controller = new AbortController()
    const frames = connectBus(url, {
      lastEventId: cursor,
      retryMs: 5,
      signal: controller.signal,
      onOpen: () => {
        this.connections++
      },
    })
    const read = async () => {
      for await (const frame of frames) {
        if (!isControlFrame(frame)) this.events.push(frame as BusEvent)
        else if (LOSSES.has(frame.type)) this.losses.push(frame.type)
      }
    }
    this.#over = read()
    onTestFinished(() => {
      controller.abort()
      return this.#over
    })
  }

  async upTo(id: number): Promise<void> {
    await until(() => (this.events.at(-1)?.id ?? 0) >= id, `a client to have event ${id}`, TIMEOUT)
  }
}

async function sites(): Promise<[Site, Site]> {
  const server = shared()
  const start = async (name: string) => {
    const program = await Program.start('backends/redis/programs/node.ts', server.url, 'bus', name)
    return { program, ...(await program.said<{ port: number; epoch: string }>()) }
  }
  return Promise.all([start('a'), start('b')])
}

async function published(site: Site, count: number): Promise<number> {
  const said = site.program.said<{ published: number }>()
  site.program.send({ publish: count })
  return (await said).published
}

function cutting(...proxies: ChaosProxy[]): () => void {
  const timer = setInterval(() => {
    for (const proxy of proxies) proxy.cut()
  }, CUT_MS)
  const stop = () => clearInterval(timer)
  onTestFinished(stop)
  return stop
}

describeOnRedis('two processes on one Redis', () => {
  it('give clients that are moved from the one to the other each event once, in order', async () => {
    const [a, b] = await sites()
    expect(a.epoch).toBe(b.epoch)
    const proxy = await chaosProxy(a.port, () => {
      proxy.target = Math.random() < 0.5 ? a.port : b.port
      return undefined
    })
    const clients = range(1, CLIENTS).map(() => new Client(proxy.url, `${a.epoch}:0`))
    const stop = cutting(proxy)
    let lastId = 0
    for (let left = EVENTS; left > 0; left -= 2 * SHARE) {
      const publishing = Promise.all([published(a, SHARE), published(b, SHARE)])
      // On a fast machine, all events may arrive before the first timed cut.
      for (const client of clients) await client.upTo(lastId + 1)
      proxy.cut()
      lastId = Math.max(...(await publishing))
    }
    stop()
    expect(lastId).toBe(EVENTS)
    for (const client of clients) {
      await client.upTo(lastId)
      expect(client.connections).toBeGreaterThan(1)
      expect(client.losses).toEqual([])
      expect(client.events.map(({ id }) => id)).toEqual(range(1, EVENTS))
      for (const name of ['a', 'b']) {
        expect(saidBy(name, client.events)).toEqual(range(1, EVENTS / 2))
      }
    }
    for (const { program } of [a, b]) {
      program.send('end')
      expect(await program.over).toBe(0)
    }
  })

  it('change nothing for each other when one is killed', async () => {
    const [a, b] = await sites()
    const [toA, toB] = [await chaosProxy(a.port), await chaosProxy(b.port)]
    const stay = range(1, 5).map(() => new Client(toB.url, `${b.epoch}:0`))
    const move = range(1, 5).map(() => new Client(toA.url, `${b.epoch}:0`))
    await Promise.all([published(a, SHARE), published(b, SHARE)])
    const dying = published(a, 1_000_000).catch(() => 0)
    await stay[0]?.upTo(2 * SHARE + 100)
    a.program.kill()
    expect(await a.program.over).toBe('SIGKILL')
    expect(await dying).toBe(0)
    toA.target = b.port

    const lastId = await published(b, SHARE)
    for (const client of [...stay, ...move]) {
      await client.upTo(lastId)
      expect(client.losses).toEqual([])
      expect(client.events.map(({ id }) => id)).toEqual(range(1, lastId))
      expect(saidBy('b', client.events)).toEqual(range(1, 2 * SHARE))
    }
    for (const client of stay) expect(client.connections).toBe(1)
  })
})

/** How many channels each connection is subscribed to. */
async function subscriptions(server: RedisServer): Promise<number[]> {
  return (await server.clients()).map((line) => Number(/ ssub=(\d+)/.exec(line)?.[1])).sort()
}

describeOnRedis('the connections of a process', () => {
  it(`are one for announcements and one for commands, for ${BUSES} buses; none after the last one`, async () => {
    const server = shared()
    const program = await Program.start('backends/redis/programs/opener.ts', server.url, `${BUSES}`)
    expect(await program.said()).toEqual({ open: BUSES })
    expect(await subscriptions(server)).toEqual([0, BUSES])
    program.send('close')
    expect(await program.said()).toBe('closed')
    expect(await within(program.over, 'the process to end by itself')).toBe(0)
    await untilAsync(async () => (await server.clients()).length === 0, 'the connections to close')
  })

  it('are shared by buses of different clients of one server, and stay until the last of them is closed', async () => {
    const server = shared()
    const open = (key: string) => createRedisBus({ client: createClient({ url: server.url }), key })
    const buses = await Promise.all(['a', 'b', 'c'].map(open))
    expect(await server.clients()).toHaveLength(2)
    await buses[0]?.close()
    await buses[1]?.close()
    const follower = new Follower(buses[2] as (typeof buses)[number])
    const [event] = await publish(buses[2] as (typeof buses)[number], 1)
    await follower.upTo(event as NonNullable<typeof event>)
    expect(await server.clients()).toHaveLength(2)
    await buses[2]?.close()
    await untilAsync(async () => (await server.clients()).length === 0, 'the connections to close')
    // And again, after there were none.
    const again = await open('a')
    expect(await server.clients()).toHaveLength(2)
    await again.close()
  })

  it('bring every bus what is published elsewhere, also one that is opened while the others wait', async () => {
    const server = shared()
    const [here, there] = [separateClient(server.url), separateClient(server.url)]
    const rooms = []
    for (const key of range(1, 8).map((n) => `bus:${n}`)) {
      const { bus } = await node('', { client: here, key, checkIntervalMs: Infinity })
      rooms.push({ follower: new Follower(bus), writer: (await node('', { client: there, key })).bus })
      for (const { follower, writer } of rooms) await follower.upTo(last(await publish(writer, 1)))
    }
    expect(rooms.map(({ follower }) => follower.events.length)).toEqual(range(1, 8).reverse())
    expect(await subscriptions(server)).toEqual([0, 0, 8, 8])
  })

  it('tell of one key that holds something else to nobody but its own bus', async () => {
    const server = shared()
    const client = createClient({ url: server.url })
    const { bus: good, reports } = await node('', { client, key: 'good' })
    const { bus: bad, reports: ofBad } = await node('', { client, key: 'bad' })
    const other = await node(server.url, { key: 'good' })
    const followers = [new Follower(good), new Follower(bad)]
    await publish(bad, 1)
    const { epoch } = bad
    await server.call('SET', 'bad', 'text')
    await expect(bad.catchUp()).rejects.toMatchObject({ code: 'key_conflict' })
    const late = await publish(other.bus, 3)
    await followers[0]?.upTo(late[2] as NonNullable<(typeof late)[number]>)
    expect([followers[0]?.resyncs, reports]).toEqual([[], []])
    expect(ofBad).toMatchObject([{ type: 'backend_unavailable', error: { code: 'key_conflict' } }])
    await server.call('DEL', 'bad')
    await bad.catchUp()
    await until(() => bad.epoch !== epoch, 'the stream to be made anew')
    const [event] = await publish(bad, 1)
    await followers[1]?.upTo(event as NonNullable<typeof event>)
    expect(followers[1]?.reasons).toEqual(['epoch_reset'])
  })
})
