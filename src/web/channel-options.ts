/* The options of a channel endpoint, and of one of its channels. */

import type { AnyEvents, BusLike } from '../index.ts'
import { captureContext } from '../util/async-context.ts'
import { check, option, rejectOptions } from '../util/check.ts'
import { invalidArgument } from '../util/errors.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../util/misspelled-options.ts'
import { checkServerOptions, checkSettings, type SseStreamOptions, type StreamSettings } from './options.ts'

/** One channel as one client gets it: a bus, and the options of `serveSse` that do not concern the connection. */
export interface ChannelSource<Events = AnyEvents>
  extends Pick<
    SseStreamOptions<Events>,
    | 'snapshot'
    | 'view'
    | 'filter'
    | 'from'
    | 'signal'
    | 'label'
    | 'warnings'
    | 'maxQueued'
    | 'maxQueuedBytes'
    | 'onOpen'
    | 'onClose'
  > {
  /** May be a promise, as a `BusRegistry` returns for Redis. */
  bus: BusLike | PromiseLike<BusLike>
}

/**
 * Decides what a client gets for a name, which is untrusted text of 1 to 1,024 characters. Called for every channel on every
 * connection. Undefined, null or false refuses the channel.
 */
export type ChannelResolver = (name: string) => Resolution | PromiseLike<Resolution>

// biome-ignore lint/suspicious/noExplicitAny: each channel may have events of another type.
type Resolution = ChannelSource<any> | undefined | null | false

export interface ServeChannelsOptions
  extends Pick<
    SseStreamOptions,
    'headers' | 'heartbeatMs' | 'retryMs' | 'stallTimeoutMs' | 'maxDurationMs' | 'closeTimeoutMs'
  > {
  /** Maximum channels per connection. Default: 1,000. A request for more gets a 400. */
  maxChannels?: number | undefined
  /** Ends the response. The client reconnects, and every channel is resolved again. */
  signal?: AbortSignal | undefined
  /**
   * Called if the resolver throws, rejects, takes more than 10 seconds or returns something invalid. The client retries that
   * channel, and never sees the error. Exceptions are ignored.
   */
  onError?: ((error: unknown, name: string) => void) | undefined
}

const ENDPOINT_OPTIONS: OptionNames<ServeChannelsOptions> = {
  headers: true,
  heartbeatMs: true,
  retryMs: true,
  stallTimeoutMs: true,
  maxDurationMs: true,
  closeTimeoutMs: true,
  maxChannels: true,
  signal: true,
  onError: true,
}

const SOURCE_OPTIONS: OptionNames<ChannelSource> = {
  bus: true,
  snapshot: true,
  view: true,
  filter: true,
  from: true,
  signal: true,
  label: true,
  warnings: true,
  maxQueued: true,
  maxQueuedBytes: true,
  onOpen: true,
  onClose: true,
}

export type ChannelEndpoint = ReturnType<typeof checkEndpoint>['endpoint']

/** Throws `TypeError` or `RangeError` naming the argument. */
export function checkEndpoint(resolve: ChannelResolver, options: ServeChannelsOptions) {
  check('resolve', resolve, 'function')
  warnOfMisspelledOptions(options, ENDPOINT_OPTIONS)
  // Ignoring one of these would show every client everything.
  rejectOptions(
    options,
    ['filter', 'snapshot', 'format'],
    'is not an option of the connection: see what the resolver may return',
  )
  const { settings, headers } = checkServerOptions(options)
  const maxChannels = option(options, 'maxChannels', 'number', 1000)
  const onError = option(options, 'onError', 'function')
  return { endpoint: { resolve, settings, maxChannels, onError, context: captureContext() }, headers }
}

/** Shared by channels without options. Every delivery reads its settings, and these stay in the CPU's cache. */
let plainSettings: StreamSettings | undefined

/** Throws `TypeError` or `RangeError` naming the option. The connection has the opening and the heartbeats. */
export function checkSource(source: ChannelSource, { closeTimeoutMs }: StreamSettings): StreamSettings {
  warnOfMisspelledOptions(source, SOURCE_OPTIONS)
  if ((source as SseStreamOptions).format !== undefined)
    throw invalidArgument('a channel cannot have a format')
  const { snapshot, view, filter, from, signal, label, onOpen, onClose } = source
  const own = { snapshot, view, filter, from, signal, label, onOpen, onClose }
  const create = () => checkSettings({ retryMs: 0, heartbeatMs: 0, closeTimeoutMs, ...own })
  if (Object.values(own).some((value) => value !== undefined)) return create()
  if (plainSettings?.closeTimeoutMs !== closeTimeoutMs) plainSettings = create()
  return plainSettings
}
