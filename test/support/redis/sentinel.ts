/** A primary, its replica and their sentinels, of a test's own: on loopback, and ended after the test. */

import { Redis, type RedisOptions } from 'ioredis'
import { createSentinel } from 'redis'
import { untilAsync } from '../until.ts'
import { RedisServer } from './server.ts'

const HOST = '127.0.0.1'

/** The name under which the sentinels know the primary. */
export const PRIMARY_NAME = 'primary'

export interface SentinelSetup {
  /** Default 3. */
  readonly sentinels?: number
  readonly binary?: string | undefined
  /** For the command line of the primary and the replica. */
  readonly options?: readonly string[]
  /** Default 1,000. With much less, a busy machine causes failovers of its own. */
  readonly downAfterMs?: number
}

export class RedisSentinel {
  /** The initial primary and the initial replica. */
  readonly servers: readonly RedisServer[]
  readonly sentinels: readonly RedisServer[]

  /** Resolves when every sentinel knows the replica and the other sentinels. */
  static async start(setup: SentinelSetup = {}): Promise<RedisSentinel> {
    const { sentinels: count = 3, binary, options = [], downAfterMs = 1000 } = setup
    const primary = await RedisServer.startWith({ binary, options })
    const replica = await RedisServer.startWith({
      binary,
      options: ['--replicaof', HOST, `${primary.port}`, ...options],
    })
    // Before the sentinels start: they look for new replicas only every ten seconds.
    await replica.follow(primary)
    const sentinel = [
      `sentinel monitor ${PRIMARY_NAME} ${HOST} ${primary.port} ${Math.floor(count / 2) + 1}`,
      `sentinel down-after-milliseconds ${PRIMARY_NAME} ${downAfterMs}`,
      // An election with a split vote is repeated after twice this time.
      `sentinel failover-timeout ${PRIMARY_NAME} 2000`,
    ]
    const sentinels = await Promise.all(
      Array.from({ length: count }, () => RedisServer.startWith({ binary, sentinel })),
    )
    // By default, sentinels announce themselves every 2 s, and take 8 s or more to demote a replaced primary.
    for (const one of sentinels)
      await one.call('SENTINEL', 'DEBUG', 'publish-period', '200', 'info-period', '500')
    const group = new RedisSentinel([primary, replica], sentinels)
    await group.#untilReadyToFailOver()
    return group
  }

  private constructor(servers: readonly RedisServer[], sentinels: readonly RedisServer[]) {
    this.servers = servers
    this.sentinels = sentinels
  }

  async primary(): Promise<RedisServer> {
    const port = await primaryPortOf(this.#contact)
    return this.servers.find((server) => server.port === port) as RedisServer
  }

  /**
   * Promotes the replica, by `SENTINEL FAILOVER` or by killing the primary. Resolves with the new primary when every sentinel names
   * it and the old one, unless killed, is its replica. After a kill, call `up()` of the old one before the next failover.
   */
  async failOver(by: 'command' | 'kill' = 'command'): Promise<RedisServer> {
    const old = await this.primary()
    const next = this.servers.find((server) => server !== old) as RedisServer
    if (!next.isRunning) throw new Error('the replica is not running')
    await untilAsync(() => isFollowing(next), 'the replica to be connected')
    await this.#untilReadyToFailOver()

    if (by === 'kill') await old.kill()
    else await untilAsync(() => requestFailover(this.#contact), 'the sentinel to accept a failover')
    for (const sentinel of this.#running) {
      await untilAsync(async () => (await primaryPortOf(sentinel)) === next.port, 'the replica to take over')
    }
    if (by === 'command') await untilAsync(() => isFollowing(old), 'the old primary to become a replica')
    return next
  }

  /** A sentinel client of `redis` that is not connected. */
  nodeRedis(options: Partial<Parameters<typeof createSentinel>[0]> = {}) {
    return createSentinel({ name: PRIMARY_NAME, sentinelRootNodes: this.#addresses, ...options })
  }

  /** The same of `ioredis`. */
  ioRedis(options: Omit<RedisOptions, 'replyMapping'> = {}): Redis {
    return new Redis({ name: PRIMARY_NAME, sentinels: this.#addresses, lazyConnect: true, ...options })
  }

  get #addresses(): { host: string; port: number }[] {
    return this.sentinels.map(({ port }) => ({ host: HOST, port }))
  }

  get #running(): RedisServer[] {
    return this.sentinels.filter((sentinel) => sentinel.isRunning)
  }

  /** The sentinel that questions and commands go to. */
  get #contact(): RedisServer {
    const [first] = this.#running
    if (!first) throw new Error('no sentinel is running')
    return first
  }

  async #untilReadyToFailOver(): Promise<void> {
    for (const sentinel of this.#running) {
      await untilAsync(async () => {
        const peers = await list(sentinel, 'SENTINELS')
        const replicas = await list(sentinel, 'REPLICAS')
        const hasReplica = replicas.some((one) => one.flags === 'slave' && one['master-link-status'] === 'ok')
        return hasReplica && peers.length === this.sentinels.length - 1
      }, 'the sentinels to know the replica and each other')
    }
  }
}

async function primaryPortOf(sentinel: RedisServer): Promise<number> {
  const [, port] = (await sentinel.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', PRIMARY_NAME)) as string[]
  return Number(port)
}

async function list(
  sentinel: RedisServer,
  what: 'REPLICAS' | 'SENTINELS',
): Promise<Record<string, string>[]> {
  return (await sentinel.call('SENTINEL', what, PRIMARY_NAME)) as Record<string, string>[]
}

async function isFollowing(server: RedisServer): Promise<boolean> {
  try {
    return String(await server.call('INFO', 'replication')).includes('master_link_status:up')
  } catch {
    // A sentinel disconnects all clients of a server whose role it changes.
    return false
  }
}

/** False while the previous failover is in progress, or the sentinel's view of the replica is out of date. */
async function requestFailover(sentinel: RedisServer): Promise<boolean> {
  try {
    await sentinel.call('SENTINEL', 'FAILOVER', PRIMARY_NAME)
    return true
  } catch (error) {
    if (/^(INPROG|NOGOODSLAVE)/.test((error as Error).message)) return false
    throw error
  }
}
