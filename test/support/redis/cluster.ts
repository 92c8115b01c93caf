/** A Redis Cluster of a test's own, on loopback and ended after the test. Its slots can be moved and its primaries killed. */

import { Cluster } from 'ioredis'
import { createCluster } from 'redis'
import { freePort } from '../network/free-port.ts'
import { untilAsync } from '../until.ts'
import { RedisServer, type ServerSetup } from './server.ts'

const HOST = '127.0.0.1'
const SLOTS = 16_384

export interface ClusterSetup extends Pick<ServerSetup, 'defer'> {
  /** Default 3, the fewest that can elect a replica after one of them has died. */
  readonly primaries?: number
  /** For each primary; default 0. */
  readonly replicas?: number
  readonly binary?: string | undefined
  /** For the command line of every node. */
  readonly options?: readonly string[]
  /** Default 1,000. With much less, a busy machine causes failovers of its own. */
  readonly nodeTimeoutMs?: number
}

export class RedisCluster {
  /** The initial primaries, then their replicas. Killed nodes stay in the list. */
  readonly nodes: readonly RedisServer[]

  /** Resolves when every node knows the whole layout and every replica has synchronized. */
  static async start(setup: ClusterSetup = {}): Promise<RedisCluster> {
    const { primaries: count = 3, replicas = 0 } = setup
    const started = await Promise.all(Array.from({ length: count * (1 + replicas) }, () => startNode(setup)))
    const cluster = new RedisCluster(started.map(({ server }) => server))
    const primaries = cluster.nodes.slice(0, count)

    for (const [index, node] of primaries.entries()) {
      const boundary = (n: number) => Math.floor((SLOTS * n) / count)
      await node.call('CLUSTER', 'ADDSLOTSRANGE', `${boundary(index)}`, `${boundary(index + 1) - 1}`)
    }
    // Equal epochs are resolved in the background, which could undo an early slot move.
    for (const [index, node] of cluster.nodes.entries()) {
      await node.call('CLUSTER', 'SET-CONFIG-EPOCH', `${index + 1}`)
    }
    // Introducing every pair is faster than gossip.
    for (const [index, node] of cluster.nodes.entries()) {
      for (const { server, busPort } of started.slice(index + 1)) {
        await node.call('CLUSTER', 'MEET', HOST, `${server.port}`, `${busPort}`)
      }
    }
    await cluster.#untilEveryNode('all nodes to meet', async (node) => {
      const members = await membersOf(node)
      return members.length === started.length && members.every(({ flags }) => !flags.includes('handshake'))
    })

    const pairs = cluster.nodes
      .slice(count)
      .map((replica, index) => ({ replica, primary: primaries[index % count] as RedisServer }))
    for (const { replica, primary } of pairs) await replica.call('CLUSTER', 'REPLICATE', await idOf(primary))
    for (const { replica, primary } of pairs) await replica.follow(primary)
    // Clients learn the layout from `CLUSTER SLOTS`, which omits a replica until it has replicated something.
    await cluster.#untilEveryNode('the cluster to form', async (node) => {
      const ranges = await rangesOf(node)
      const isComplete = ranges.length === count && ranges.every(({ ports }) => ports.length === 1 + replicas)
      return isComplete && isOk(node)
    })
    return cluster
  }

  private constructor(nodes: readonly RedisServer[]) {
    this.nodes = nodes
  }

  /** The nodes that own slots now. */
  async primaries(): Promise<RedisServer[]> {
    const ranges = await rangesOf(this.#seed)
    return this.nodes.filter(({ port }) => ranges.some(({ ports }) => ports[0] === port))
  }

  async slotOf(key: string): Promise<number> {
    return Number(await this.#seed.call('CLUSTER', 'KEYSLOT', key))
  }

  async primaryOf(key: string): Promise<RedisServer> {
    const [owner] = await portsOf(this.#seed, await this.slotOf(key))
    const primary = this.nodes.find(({ port }) => port === owner)
    if (!primary) throw new Error(`no node owns the slot of ${key}`)
    return primary
  }

  /**
   * Moves the slot of a key to another primary, and resolves when every node knows. `whileMigrating` runs after the keys have moved
   * and before the slot is handed over, so the old primary answers with ASK.
   */
  async moveSlot(
    key: string,
    to: RedisServer,
    { whileMigrating }: { whileMigrating?: () => unknown } = {},
  ): Promise<void> {
    const slot = await this.slotOf(key)
    const from = await this.primaryOf(key)
    if (from === to) throw new Error(`the slot of ${key} is already on that node`)
    const others = (await this.primaries()).filter((node) => node !== from && node !== to)
    const targetId = await idOf(to)

    await to.call('CLUSTER', 'SETSLOT', `${slot}`, 'IMPORTING', await idOf(from))
    await from.call('CLUSTER', 'SETSLOT', `${slot}`, 'MIGRATING', targetId)
    for (;;) {
      const keys = (await from.call('CLUSTER', 'GETKEYSINSLOT', `${slot}`, '100')) as string[]
      if (keys.length === 0) break
      await from.call('MIGRATE', HOST, `${to.port}`, '', '0', '10000', 'KEYS', ...keys)
    }
    await whileMigrating?.()
    // The target first: otherwise the two would redirect clients to each other.
    for (const node of [to, from, ...others])
      await node.call('CLUSTER', 'SETSLOT', `${slot}`, 'NODE', targetId)
    await this.#untilEveryNode(
      `slot ${slot} to move`,
      async (node) => (await portsOf(node, slot))[0] === to.port,
    )
  }

  /** Kills the primary of a key. Resolves with its successor when every node knows that and the cluster is ok. */
  async killPrimary(key: string): Promise<RedisServer> {
    const slot = await this.slotOf(key)
    const primary = await this.primaryOf(key)
    const [, ...replicas] = await portsOf(primary, slot)
    if (replicas.length === 0) throw new Error(`the primary of ${key} has no replica`)
    await primary.kill()
    await this.#untilEveryNode('a replica to take over', async (node) => {
      const [owner] = await portsOf(node, slot)
      return owner !== undefined && owner !== primary.port && isOk(node)
    })
    return this.primaryOf(key)
  }

  /** A cluster client of `redis` that is not connected, and knows one node: the first that is running. */
  nodeRedis(options: Partial<Parameters<typeof createCluster>[0]> = {}) {
    return createCluster({ rootNodes: [{ url: this.#seed.url }], ...options })
  }

  /** The same of `ioredis`. */
  ioRedis(options: ConstructorParameters<typeof Cluster>[1] = {}): Cluster {
    return new Cluster([{ host: HOST, port: this.#seed.port }], { lazyConnect: true, ...options })
  }

  get #seed(): RedisServer {
    const seed = this.nodes.find((node) => node.isRunning)
    if (!seed) throw new Error('no node of the cluster is running')
    return seed
  }

  async #untilEveryNode(what: string, holds: (node: RedisServer) => Promise<boolean>): Promise<void> {
    for (const node of this.nodes) if (node.isRunning) await untilAsync(() => holds(node), what)
  }
}

async function startNode({ binary, defer, options = [], nodeTimeoutMs = 1000 }: ClusterSetup) {
  // The default, 10,000 above the client port, may be taken by an outgoing connection.
  const busPort = await freePort()
  const server = await RedisServer.startWith({
    binary,
    defer,
    options: [
      ...['--cluster-enabled', 'yes', '--cluster-port', `${busPort}`],
      ...['--cluster-node-timeout', `${nodeTimeoutMs}`, '--repl-ping-replica-period', '1'],
      // A replica always stands for election, and stays with its primary.
      ...['--cluster-replica-validity-factor', '0', '--cluster-allow-replica-migration', 'no'],
      ...options,
    ],
  })
  return { server, busPort }
}

async function idOf(node: RedisServer): Promise<string> {
  return String(await node.call('CLUSTER', 'MYID'))
}

async function isOk(node: RedisServer): Promise<boolean> {
  return String(await node.call('CLUSTER', 'INFO')).includes('cluster_state:ok')
}

async function membersOf(node: RedisServer): Promise<{ flags: string[] }[]> {
  const lines = String(await node.call('CLUSTER', 'NODES'))
    .trim()
    .split('\n')
  return lines.map((line) => ({ flags: line.split(' ')[2]?.split(',') ?? [] }))
}

/** The slot ranges as one node sees them, each with the port of its primary, followed by those of its replicas. */
async function rangesOf(node: RedisServer): Promise<{ first: number; last: number; ports: number[] }[]> {
  const ranges = (await node.call('CLUSTER', 'SLOTS')) as [number, number, ...[string, number][]][]
  return ranges.map(([first, last, ...servers]) => ({ first, last, ports: servers.map(([, port]) => port) }))
}

async function portsOf(node: RedisServer, slot: number): Promise<number[]> {
  return (await rangesOf(node)).find(({ first, last }) => first <= slot && slot <= last)?.ports ?? []
}
