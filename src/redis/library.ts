/**
 * One socket to Redis by either client library, behind one interface. It never reconnects and queues nothing, so that order and
 * repetition are decided in one place.
 */

import { type IoRedisClient, kindOf, type NodeRedisClient, optionsOf } from './client.ts'
import type { Target } from './dialer.ts'
import { messageOf } from './errors.ts'

export interface LibraryEvents {
  /** Called at least once when the socket fails or closes. */
  onLost(error: unknown): void
  onMessage(channel: string, message: string): void
  /** The server has ended a subscription, because the channel's slot has moved. */
  onUnsubscribed(channel: string): void
}

export interface LibrarySocket {
  connect(): Promise<unknown>
  send(args: readonly string[]): Promise<unknown>
  subscribe(channel: string): Promise<unknown>
  unsubscribe(channel: string): Promise<unknown>
  close(): void
}

export function createSocket(target: Target, events: LibraryEvents): LibrarySocket {
  return kindOf(target.model) === 'ioredis' ? ioRedisSocket(target, events) : nodeRedisSocket(target, events)
}

const IOREDIS_OPTIONS = {
  lazyConnect: true,
  retryStrategy: null,
  sentinelRetryStrategy: null,
  reconnectOnError: null,
  enableOfflineQueue: false,
  enableAutoPipelining: false,
  // The check writes to the console if the Redis user may not run `INFO`.
  enableReadyCheck: false,
  // Our connections idle and block for longer than the user's commands may take.
  blockingTimeout: undefined,
  commandTimeout: undefined,
  socketTimeout: undefined,
  disconnectTimeout: 0,
  // The key of a bus has the prefix already.
  keyPrefix: '',
  stringNumbers: false,
  readOnly: false,
}

/** The only way in which `ioredis` reports that the server has ended a subscription. */
const UNEXPECTED_UNSUBSCRIBE = /^Command queue state error.* Last reply: sunsubscribe,(.*),\d+$/s

function ioRedisSocket({ model, address }: Target, events: LibraryEvents): LibrarySocket {
  const client = model.duplicate({ ...IOREDIS_OPTIONS, ...address }) as IoRedisClient
  client.on('error', (error) => {
    const channel = UNEXPECTED_UNSUBSCRIBE.exec(messageOf(error))?.[1]
    if (channel === undefined) events.onLost(error)
    else events.onUnsubscribed(channel)
  })
  client.on('end', () => events.onLost(closedError()))
  // The subscription that was redirected never settles.
  client.on('moved', () => events.onLost(new Error('a channel has moved to another node')))
  client.on('smessage', events.onMessage)
  const { Command } = client.constructor as {
    Command?: { checkFlag(flag: string, command: string): boolean }
  }
  return {
    connect: () => client.connect(),
    send: (args) => client.call(args[0] as string, args.slice(1)),
    async subscribe(channel) {
      if (Command?.checkFlag('ENTER_SUBSCRIBER_MODE', 'ssubscribe') === false) {
        throw new Error('ERR this version of ioredis does not support SSUBSCRIBE')
      }
      await client.call('ssubscribe', [channel])
    },
    unsubscribe: (channel) => client.call('sunsubscribe', [channel]),
    close: () => client.disconnect(),
  }
}

/**
 * Replies as Redis sends them, whatever the user's client maps them to. The limit on the time until a command is written is
 * off: it takes 12 µs per command, and replies have a limit of our own.
 */
const PLAIN = { timeout: undefined, typeMapping: undefined }

interface NodeRedisSubscriber extends NodeRedisClient {
  sSubscribe(channel: string, listener: (message: string, channel: string) => void): Promise<void>
  sUnsubscribe(channel: string, listener: (message: string, channel: string) => void): Promise<void>
}

function nodeRedisSocket({ model, address }: Target, events: LibraryEvents): LibrarySocket {
  const client = model.duplicate({
    // The client has merged its URL into the other options.
    ...(address && { url: undefined }),
    clientSideCache: undefined,
    commandOptions: undefined,
    commandsQueueMaxLength: undefined,
    disableOfflineQueue: true,
    readonly: false,
    socket: { ...optionsOf(model).socket, ...address, reconnectStrategy: false, socketTimeout: undefined },
  }) as NodeRedisSubscriber
  client.on('error', events.onLost)
  client.on('end', () => events.onLost(closedError()))
  client.on('sharded-channel-moved', events.onUnsubscribed)
  const listener = (message: string, channel: string) => events.onMessage(channel, message)
  // The client sends nothing for a channel that it believes subscribed, even while it is unsubscribing from it.
  const changing = new Map<string, Promise<void>>()
  const inTurn = (channel: string, change: () => Promise<void>) => {
    const changed = changing.get(channel)?.then(change, change) ?? change()
    changing.set(channel, changed)
    return changed.finally(() => changing.get(channel) === changed && changing.delete(channel))
  }
  return {
    connect: () => client.connect(),
    send: (args) => client.sendCommand(args, PLAIN),
    subscribe: (channel) => inTurn(channel, () => client.sSubscribe(channel, listener)),
    unsubscribe: (channel) => inTurn(channel, () => client.sUnsubscribe(channel, listener)),
    close() {
      try {
        client.destroy()
      } catch {
        // It was closed already, which some versions call an error.
      }
    },
  }
}

function closedError(): Error {
  return new Error('the connection to Redis was closed')
}
