/** The client libraries that a user may have, `redis` and `ioredis`, behind one interface. */

import { wrongType } from '../util/check.ts'

/** The methods that we use of a client of `redis` 5 or later, made by `createClient`. */
interface NodeRedisClient {
  readonly options?: object | undefined
  duplicate(overrides?: object): RedisClient
  connect(): Promise<unknown>
  destroy(): void
  sendCommand(args: readonly string[], options?: object): Promise<unknown>
  // biome-ignore lint/suspicious/noExplicitAny: each event has arguments of its own.
  on(event: string, listener: (...args: any[]) => void): unknown
}

/** The methods that we use of a client of `ioredis` 5 or 6, made by `new Redis()`. */
interface IoRedisClient {
  readonly options?: object | undefined
  duplicate(overrides?: object): RedisClient
  connect(): Promise<unknown>
  disconnect(): void
  call(command: string, args: string[]): Promise<unknown>
  // biome-ignore lint/suspicious/noExplicitAny: each event has arguments of its own.
  on(event: string, listener: (...args: any[]) => void): unknown
}

/** A client of `redis` 5 or later, or of `ioredis` 5 or 6. */
export type RedisClient = NodeRedisClient | IoRedisClient

/** One connection to a server. Once it is lost, it does not come back. */
export interface ServerConnection {
  /** Rejects where the connection is lost before the answer comes, and at once where it is lost already. */
  send(args: readonly string[]): Promise<unknown>
  close(): void
}

const NEEDED = 'a client from redis 5 or later (createClient) or ioredis 5 or 6 (new Redis)'

const IOREDIS_OPTIONS = {
  lazyConnect: true,
  retryStrategy: null,
  reconnectOnError: null,
  enableOfflineQueue: false,
  enableAutoPipelining: false,
  // The check writes to the console where the Redis user may not ask for `INFO`.
  enableReadyCheck: false,
  // Our reads block for longer than the user's commands may take.
  blockingTimeout: undefined,
  commandTimeout: undefined,
  socketTimeout: undefined,
  disconnectTimeout: 0,
  // The key of a bus has the prefix already.
  keyPrefix: '',
  stringNumbers: false,
}

/**
 * Replies as Redis sends them, whatever the user's client maps them to. Its limit on the time until a command is written is
 * switched off: it takes 12 µs a command, and answers have a limit of our own.
 */
const PLAIN = { timeout: undefined, typeMapping: undefined }

/** Throws a `TypeError` that says which clients will do. */
export function checkClient(client: RedisClient): void {
  const { duplicate, call, sendCommand, destroy, isCluster } = client as unknown as Record<string, unknown>
  const isIoRedis = typeof call === 'function' && isCluster !== true
  // With a cluster and a sentinel, other arguments stand in front of the command.
  const isNodeRedis =
    typeof sendCommand === 'function' && sendCommand.length < 3 && typeof destroy === 'function'
  if (typeof duplicate !== 'function' || !(isIoRedis || isNodeRedis))
    throw wrongType('client', NEEDED, client)
}

/**
 * Connects to the server of the user's client, by a duplicate of it. That one does not reconnect, and queues nothing, so that
 * order and repetition are decided in one place, and not in the library as well.
 *
 * Calls `onReady` once, and `onLost` at least once when the connection fails or is lost.
 */
export function connectLike(
  model: RedisClient,
  onReady: () => void,
  onLost: (error: unknown) => void,
): ServerConnection {
  const client = isIoRedis(model) ? model.duplicate(IOREDIS_OPTIONS) : duplicateOf(model)
  client.on('error', onLost)
  client.on('end', () => onLost(new Error('the connection to Redis was closed')))
  client.connect().then(onReady, onLost)
  if (isIoRedis(client)) {
    return {
      send: ([command = '', ...args]) => client.call(command, args),
      close: () => client.disconnect(),
    }
  }
  return {
    send: (args) => client.sendCommand(args, PLAIN),
    close() {
      try {
        client.destroy()
      } catch {
        // It was closed already, which some versions call an error.
      }
    },
  }
}

/** Names the server, database and user that a client connects to. A client that does not say stands for itself. */
export function serverKeyOf(client: RedisClient): unknown {
  if (client.options === undefined) return client
  const options = client.options as Record<string, unknown>
  const { url, username, password, database = options.db, sentinels, name } = options
  // `redis` has the address in an object of its own.
  const { host, port, path, tls } = (options.socket ?? options) as Record<string, unknown>
  // With sentinels, `name` is that of the primary. Without, it is the client's own.
  const primary = sentinels && [sentinels, name]
  return JSON.stringify([url, host, port, path, Boolean(tls), database, username, password, primary])
}

/** The prefix that the user's client puts in front of each key. */
export function keyPrefixOf(client: RedisClient): string {
  const { keyPrefix } = (client.options ?? {}) as { keyPrefix?: unknown }
  return String(keyPrefix ?? '')
}

function isIoRedis(client: RedisClient): client is IoRedisClient {
  return 'call' in client
}

function duplicateOf(model: NodeRedisClient): RedisClient {
  const { socket } = (model.options ?? {}) as { socket?: object }
  return model.duplicate({
    clientSideCache: undefined,
    commandOptions: undefined,
    disableOfflineQueue: true,
    socket: { ...socket, reconnectStrategy: false },
  })
}
