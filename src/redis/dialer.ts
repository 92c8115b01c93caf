/**
 * Derives the settings for connections to single servers from any kind of client.
 *
 * Cluster and sentinel clients only do the discovery. They resend commands and move subscriptions without saying so, while a bus
 * has to know about every interruption.
 */

import { settlesWithin } from '../util/timer.ts'
import {
  type IoRedisCluster,
  kindOf,
  type NodeRedisCluster,
  type NodeRedisSentinel,
  optionsOf,
  type PlainClient,
  type RedisClient,
} from './client.ts'

const DISCOVERY_TIMEOUT_MS = 15_000

export interface Address {
  readonly host: string
  readonly port: number
}

/** A client to copy the settings from, and the address to use instead of its own. */
export interface Target {
  readonly model: PlainClient
  readonly address?: Address | undefined
}

export class Dialer {
  readonly #client: RedisClient
  /** The result of the last discovery. All nodes of a cluster have the same settings. */
  #model: PlainClient | undefined

  constructor(client: RedisClient) {
    this.#client = client
  }

  get isCluster(): boolean {
    return kindOf(this.#client)?.endsWith('cluster') === true
  }

  /** The cluster node at an address that the cluster announced, or without one the server that the client leads to now. */
  async target(announced?: Address): Promise<Target> {
    if (!announced || !this.#model) this.#model = await discover(this.#client)
    return { model: this.#model, address: announced && this.#translate(announced) }
  }

  /** Applies the client's NAT map. */
  #translate(address: Address): Address {
    const { natMap, nodeAddressMap: map = natMap } = optionsOf(this.#client)
    const name = `${address.host}:${address.port}`
    return (typeof map === 'function' ? map(name) : map?.[name]) ?? address
  }
}

function discover(client: RedisClient): PlainClient | Promise<PlainClient> {
  switch (kindOf(client)) {
    case 'ioredis cluster': {
      const overrides = {
        lazyConnect: true,
        clusterRetryStrategy: null,
        enableReadyCheck: false,
        shardedSubscribers: false,
      }
      const cluster = (client as { duplicate(seeds: [], overrides: object): unknown }).duplicate(
        [],
        overrides,
      ) as IoRedisCluster
      const anyPrimary = () => {
        const primaries = cluster.nodes('master')
        if (primaries.length === 0) throw new Error('the Redis Cluster announces no primary with an address')
        return primaries[Math.floor(Math.random() * primaries.length)]
      }
      return briefly(cluster, anyPrimary, () => cluster.disconnect())
    }
    case 'redis cluster': {
      const { defaults } = optionsOf(client)
      const cluster = client.duplicate({
        minimizeConnections: true,
        clientSideCache: undefined,
        defaults: {
          ...defaults,
          socket: { ...defaults?.socket, reconnectStrategy: false, socketTimeout: DISCOVERY_TIMEOUT_MS },
        },
      }) as NodeRedisCluster
      const anyNode = () => cluster.nodeClient(cluster.getRandomNode() as never)
      return briefly(cluster, anyNode, () => cluster.destroy())
    }
    case 'redis sentinel': {
      const overrides = {
        masterPoolSize: 1,
        replicaPoolSize: 0,
        reserveClient: false,
        maxCommandRediscovers: 0,
        clientSideCache: undefined,
      }
      const sentinel = client.duplicate(overrides) as NodeRedisSentinel & {
        _execute(isReadonly: boolean, use: (primary: unknown) => Promise<unknown>): Promise<unknown>
      }
      const primary = () => sentinel._execute(false, async (one) => one)
      return briefly(sentinel, primary, () => sentinel.destroy())
    }
    default:
      return client as PlainClient
  }
}

/** Connects a client just long enough to get one of its inner clients. */
async function briefly(client: RedisClient, pick: () => unknown, close: () => unknown): Promise<PlainClient> {
  let cause: unknown
  client.on('error', (error) => {
    cause = error?.lastNodeError ?? error
  })
  try {
    const picked = client.connect().then(pick)
    if (await settlesWithin(DISCOVERY_TIMEOUT_MS, picked)) return (await picked) as PlainClient
    throw new Error(`Redis has not responded for ${DISCOVERY_TIMEOUT_MS} ms`)
  } catch (error) {
    throw cause ?? error
  } finally {
    try {
      await close()
    } catch {
      // It was closed already, which some versions call an error.
    }
  }
}
