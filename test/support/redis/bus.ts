/** Buses on a test's own Redis. */

import { Redis, type RedisOptions } from 'ioredis'
import { createRedisBus, type RedisBusOptions, type RedisClient } from '../../../src/backends/redis/index.ts'
import { type Node, openNode, openNodeWithRetries } from '../log/shared-bus.ts'
import { meddled, operationOf } from './client.ts'
import { quickClient, type RedisServer } from './server.ts'

export const KEY = 'bus'

/** A client of `redis` that shares its connections with no other, as if it were of another process. */
export function separateClient(url: string): RedisClient {
  // Clients of one address share their connections. The query makes it another one, and Redis knows none.
  return quickClient({ url: `${url}?client=${++clients}` })
}

/** The same of `ioredis`. */
export function separateIoRedis(url: string, options: Omit<RedisOptions, 'replyMapping'> = {}): RedisClient {
  const client = new Redis(url, { ...options, lazyConnect: true })
  // A client that does not say where it leads shares its connections with no other.
  return {
    duplicate: (overrides) => client.duplicate(overrides),
    connect: () => client.connect(),
    disconnect: () => client.disconnect(),
    call: (command, args) => client.call(command, args),
    on: (event, listener) => client.on(event as 'ready', listener),
  }
}

let clients = 0

/** A node with connections of its own, as if it were a process. Closed after the test. */
export async function node(url: string, options: Partial<RedisBusOptions> = {}): Promise<Node> {
  const { client = separateClient(url), key = KEY } = options
  // Connects first, so that a short timeout is not spent on that.
  const first = options.timeoutMs ? await createRedisBus({ client, key }) : undefined
  const open = first ? openNodeWithRetries : openNode
  const opened = await open((all) => createRedisBus({ ...all, client, key }), options)
  await first?.close()
  return opened
}

/** Two of them on the same stream, one with each client library. */
export async function pair(url: string, options: Partial<RedisBusOptions> = {}): Promise<[Node, Node]> {
  return [await node(url, options), await node(url, { client: separateIoRedis(url), ...options })]
}

export interface LaggingNode extends Node {
  /** Gets no event that is published from now on, though its other requests succeed. */
  hold(): void
  release(): void
}

/** A node that is held from the start. */
export async function lagging(
  server: RedisServer,
  options: Partial<RedisBusOptions> = {},
): Promise<LaggingNode> {
  let isHeld = true
  let opened: Node | undefined
  const client = meddled(
    server.url,
    async (args, send) => {
      const isAhead =
        operationOf(args) === 'read' && Number(args[5]?.slice(2)) >= (opened?.bus.lastEventId ?? 0)
      if (isHeld && isAhead) throw new Error('TRYAGAIN later')
      return send(args)
    },
    () => !isHeld,
  )
  opened = await node(server.url, { client, ...options })
  const { bus } = opened
  return Object.assign(opened, {
    hold() {
      isHeld = true
    },
    release() {
      isHeld = false
      bus.catchUp().catch(() => {})
    },
  })
}
