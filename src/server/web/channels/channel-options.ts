/* The options of a channel endpoint, and of one of its channels. */

import type { BusLike } from '../../../core/api/bus-like.ts'
import type { AnyEvents, BusEvent } from '../../../core/api/event.ts'
import { captureContext } from '../../../util/async-context.ts'
import { check, rejectOptions } from '../../../util/check.ts'
import { invalidArgument } from '../../../util/errors.ts'
import { warnOfIgnoredStart } from '../../../util/ignored-start.ts'
import { warnOfMisspelledOptions } from '../../../util/misspelled-options.ts'
import { checkOptions, type OptionRules, readOptions } from '../../../util/read-options.ts'
import { checkServerOptions, checkSettings, type SseStreamOptions, type StreamSettings } from '../options.ts'

/** The bus of one channel for one client, and the options of `serveSse` that do not concern the connection. */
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
  /**
   * The bus whose events the channel carries. May be a promise, as a `BusRegistry` returns for Redis. If the promise
   * rejects, or is still pending 10 seconds after the resolver was called, the channel fails: see `onError`.
   */
  bus: BusLike | PromiseLike<BusLike>
}

/**
 * Decides what a client gets for a channel name, which is untrusted text of 1 to 1,024 characters. Authorize the client
 * here: it is called for every channel on every connection.
 *
 * Undefined, null or false refuses the channel, and the client gets `channel_refused`. After an exception, the client
 * retries the channel: see `onError`.
 */
export type ChannelResolver = (name: string) => Resolution | PromiseLike<Resolution>

type Resolution = AnyChannelSource | undefined | null | false

/** Each channel may have events of another type. */
interface AnyChannelSource extends Omit<ChannelSource, 'filter'> {
  /** Selects the events that this client gets. Annotate its parameter to use the event types of `bus`. */
  // The parameters of a method are bivariant, so this one may be narrower than `BusEvent`.
  filter?: { method(event: BusEvent): boolean }['method'] | undefined
}

/**
 * Options for `serveChannels` and `channelsResponse`, which apply to the whole connection. The resolver returns the
 * options of each channel, so `filter`, `snapshot` and `format` throw a `TypeError` here.
 */
export interface ServeChannelsOptions
  extends Pick<
    SseStreamOptions,
    'user' | 'headers' | 'heartbeatMs' | 'retryMs' | 'stallTimeoutMs' | 'maxDurationMs' | 'closeTimeoutMs'
  > {
  /**
   * Maximum channels per connection. Default: 1000.
   *
   * A request for more gets a 400 with the code `too_many_channels`.
   */
  maxChannels?: number | undefined
  /** Aborting ends the response. The client reconnects, and every channel is resolved again. */
  signal?: AbortSignal | undefined
  /**
   * Called when a channel's resolver, snapshot or replay fails. The client retries that channel, and never sees the error.
   * Default: the error is printed, or for a snapshot or replay goes to the bus's `onDiagnostic`, if it has one.
   *
   * A resolver fails if it throws, rejects or returns something invalid. The code is `resolver_timeout` if it takes more than 10
   * seconds or the channel delays a poll.
   */
  onError?: ((error: unknown, name: string) => void) | undefined
}

/** `checkServerOptions` checks those that a stream has, too. */
const ENDPOINT_RULES = {
  user: {},
  headers: {},
  heartbeatMs: {},
  retryMs: {},
  stallTimeoutMs: {},
  maxDurationMs: {},
  closeTimeoutMs: {},
  maxChannels: { type: 'number', default: 1000 },
  signal: {},
  onError: { type: 'function' },
} as const satisfies OptionRules<ServeChannelsOptions>

/** `checkSettings` and the bus check the values. */
const SOURCE_RULES = {
  bus: {},
  snapshot: {},
  view: {},
  filter: {},
  from: {},
  signal: {},
  label: {},
  warnings: {},
  maxQueued: {},
  maxQueuedBytes: {},
  onOpen: {},
  onClose: {},
} as const satisfies OptionRules<ChannelSource>

export type ChannelEndpoint = ReturnType<typeof checkEndpoint>['endpoint']

/** Throws `TypeError` or `RangeError` naming the argument. */
export function checkEndpoint(resolve: ChannelResolver, options: ServeChannelsOptions) {
  check('resolve', resolve, 'function')
  const { maxChannels, onError } = readOptions(options, ENDPOINT_RULES)
  // Ignoring one of these would show every client everything.
  rejectOptions(
    options,
    ['filter', 'snapshot', 'format'],
    'is not an option of the connection: see what the resolver may return',
  )
  const { settings, headers } = checkServerOptions(options as SseStreamOptions, ENDPOINT_RULES)
  warnOfIgnoredStart(options, 'a route of channels', [], 'Return from in the result of its resolver instead')
  return { endpoint: { resolve, settings, maxChannels, onError, context: captureContext() }, headers }
}

/** Shared by channels without options. Every delivery reads its settings, and these stay in the CPU's cache. */
let plainSettings: StreamSettings | undefined

/** Throws `TypeError` or `RangeError` naming the option. The connection has the opening and the heartbeats. */
export function checkSource(source: ChannelSource, { closeTimeoutMs }: StreamSettings): StreamSettings {
  warnOfMisspelledOptions(source, SOURCE_RULES)
  warnOfIgnoredStart(source, 'a channel', ['from'])
  if ((source as SseStreamOptions).format !== undefined)
    throw invalidArgument('a channel cannot have a format')
  // Ignoring it would keep the channel open after a logout.
  rejectOptions(source, ['user'], 'is an option of the connection, not of a channel')
  const { bus, warnings, maxQueued, maxQueuedBytes, ...settingRules } = SOURCE_RULES
  const own = checkOptions(source, settingRules)
  const create = () => checkSettings({ retryMs: 0, heartbeatMs: 0, closeTimeoutMs, ...own })
  if (Object.values(own).some((value) => value !== undefined)) return create()
  if (plainSettings?.closeTimeoutMs !== closeTimeoutMs) plainSettings = create()
  return plainSettings
}
