/** Publishes to many rooms without a pause and reads them all, through a cluster or sentinel client. */

import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster, Redis } from 'ioredis'
import { createCluster, createSentinel } from 'redis'
import { createRedisBus } from '../../../../src/backends/redis/index.ts'
import type { BusEvent, Frame } from '../../../../src/index.ts'

export interface RoomsSetup {
  readonly client: keyof typeof clients
  /** Of one cluster node, or of the sentinels. */
  readonly ports: number[]
  readonly primaryName?: string
  readonly keys: string[]
}

export interface RoomReport {
  readonly firstEpoch: string
  readonly frames: Frame[]
  readonly acknowledged: BusEvent[]
  readonly errors: string[]
}

const { client: kind, ports, primaryName: name = '', keys } = JSON.parse(`${process.argv[2]}`) as RoomsSetup
const nodes = ports.map((port) => ({ host: '127.0.0.1', port }))
const clients = {
  'redis cluster': () => createCluster({ rootNodes: nodes.map((socket) => ({ socket })) }),
  'ioredis cluster': () => new Cluster(nodes, { lazyConnect: true }),
  'redis sentinel': () => createSentinel({ name, sentinelRootNodes: nodes }),
  'ioredis sentinel': () => new Redis({ name, sentinels: nodes, lazyConnect: true }),
}

async function openRoom(client: Parameters<typeof createRedisBus>[0]['client'], key: string) {
  const bus = await createRedisBus({ client, key, ringSize: 100_000, timeoutMs: 60_000 })
  const report: RoomReport = { firstEpoch: bus.epoch, frames: [], acknowledged: [], errors: [] }
  void (async () => {
    for await (const frame of bus.subscribe({ maxQueued: Infinity })) report.frames.push(frame)
  })()
  let count = 0
  const publish = () =>
    bus.publish({ type: 'said', data: { by: kind, n: ++count } }).then(
      (event) => report.acknowledged.push(event as BusEvent),
      (error) => report.errors.push(`${error}`),
    )
  return { bus, report, publish }
}

async function main(): Promise<void> {
  const client = clients[kind]()
  const rooms = await Promise.all(keys.map((key) => openRoom(client, key)))
  let isPublishing = true
  let publishing: Promise<unknown> | undefined
  const commands = {
    async start() {
      const load = async ({ publish }: (typeof rooms)[number]) => {
        while (isPublishing) await Promise.all([publish(), publish(), sleep(20)])
      }
      publishing = Promise.all(rooms.map(load))
    },
    /** Replies when every room has stored more events. */
    async progress() {
      await Promise.all(rooms.map(({ publish }) => publish().then(publish)))
    },
    async stop() {
      isPublishing = false
      await publishing
    },
    async report() {
      await Promise.all(rooms.map(({ bus }) => bus.catchUp()))
      await new Promise(setImmediate)
      return rooms.map(({ report }) => report)
    },
    close: () =>
      Promise.all(rooms.map(({ bus }) => bus.close())).then(
        () => void setImmediate(() => process.disconnect?.()),
      ),
  }
  process.on('message', async (command: keyof typeof commands) =>
    process.send?.((await commands[command]()) ?? 'done'),
  )
  process.send?.('open')
}

void main()
