import type { AnyEvents } from '../core/api/event.ts'
import type { JsonEvents } from '../core/api/json-view.ts'
import { MAX_CHANNEL_NAME_LENGTH } from '../protocol/channels.ts'
import { checkName, rejectOptions } from '../util/check.ts'
import { dispose } from '../util/dispose.ts'
import { outOfRange } from '../util/errors.ts'
import { warnOfIgnoredStart } from '../util/ignored-start.ts'
import { plainOptions } from '../util/instance-options.ts'
import { onAbort } from '../util/on-abort.ts'
import { readOptions } from '../util/read-options.ts'
import { ChannelStream } from './channels/channel-stream.ts'
import { Demultiplexer } from './channels/demultiplexer.ts'
import {
  CONNECTION_OPTIONS,
  type ConnectBusOptions,
  checkBusStreamOptions,
  checkStreamOptions,
  SSE_OPTIONS,
} from './stream/options.ts'
import { checkLastEventId, StreamRequests } from './stream/requests.ts'
import {
  type Channel,
  type ChannelOpener,
  isRenderingOnServer,
  OPENER,
  type TypedChannel,
} from './stream/stream-source.ts'

/**
 * The options of the shared connection. The stream of each channel inherits `retryMs`, `maxRetryMs`, `maxRetries`,
 * `onEvicted` and `maxBufferSize`, and may override them.
 */
export interface ConnectChannelsOptions
  extends Omit<
    ConnectBusOptions,
    'method' | 'body' | 'lastEventId' | 'cursorParam' | 'onEphemeral' | 'onError'
  > {
  /** `'POST'` keeps channel names out of URLs. Default: GET, or POST once the URL would exceed 4,096 characters. */
  method?: 'GET' | 'POST' | undefined
}

/** Without an event map, the reader's own type argument or return type decides. */
type ChannelOf<Events> = string extends keyof Events ? Channel : TypedChannel<JsonEvents<Events>>

/** A connection that carries channels. `Channels` maps their names to their event maps. Its methods can be called unbound. */
export interface ChannelConnection<Channels = Record<string, AnyEvents>> {
  /**
   * Returns a channel for `watchBus`, `connectBus` or `createStore`. Throws unless the name is valid Unicode of 1 to 1,024
   * characters.
   *
   * The error is a `TypeError` or `RangeError`.
   */
  readonly channel: <Name extends keyof Channels & string>(name: Name) => ChannelOf<Channels[Name]>
  /** Completes all current and later streams of these channels, and discards their unread frames. */
  readonly close: () => void
  /** Calls `close`, at the end of a `using` block. */
  [Symbol.dispose](): void
}

const START_ADVICE = "Pass lastEventId to each channel's reader instead"
const METHOD_RULE = { method: { type: 'string', oneOf: ['GET', 'POST'] } } as const

/**
 * Reads any number of buses over one connection to `serveChannels` or `channelsResponse`.
 *
 * The connection is open only while a stream reads one of its channels. When a stream starts or ends, the client
 * reconnects with the cursors of the other streams, which continue uninterrupted. Each stream keeps the guarantees of
 * `connectBus`:
 *
 * - If the server refuses a channel, only that stream rejects, with `code: 'channel_refused'`.
 * - If the server fails to open a channel, that stream retries alone. Its `onRetry` gets `code: 'channel_failed'`.
 * - A stream with 2 million unread characters pauses, and resumes from its cursor once they are read.
 * - If the connection fails permanently, as with a 401 or too many channels, all of its streams reject with that
 *   `SseHttpError`. Later streams connect again.
 *
 * `Channels` maps names to the server's event maps, and may have patterns: `` { inbox: Inbox; [name: `room:${string}`]:
 * Room } ``. Readers of a channel then infer its events, with the types that they have after a JSON round trip.
 *
 * @throws TypeError or RangeError with the code `invalid_argument` for an invalid option.
 * @example
 * ```ts
 * import { connectBus, connectChannels } from 'resumable-bus/client'
 *
 * const events = connectChannels('/events', { signal })
 *
 * async function follow(name: string) {
 *   for await (const frame of connectBus(events.channel(name), { lastEventId: 0 })) console.log(name, frame)
 * }
 * await Promise.all([follow('inbox'), follow('room:7')])
 * ```
 */
export function connectChannels<Channels extends AnyEvents = Record<string, AnyEvents>>(
  url: string | URL,
  options: ConnectChannelsOptions = {},
): ChannelConnection<Channels> {
  readOptions(options, METHOD_RULE, CONNECTION_OPTIONS)
  rejectOptions(options, ['body', 'lastEventId', 'onEphemeral'], 'is not an option of connectChannels')
  warnOfIgnoredStart(options, 'connectChannels', [], START_ADVICE)
  const { signal, retryMs, maxRetryMs, maxRetries, onEvicted, maxBufferSize } = checkStreamOptions(options)
  const isOnServer = isRenderingOnServer(url, options)
  const checkRequests = () => void new StreamRequests(url, options)
  if (!isOnServer) checkRequests()

  const hub = new Demultiplexer(url, { ...plainOptions(options, CONNECTION_OPTIONS), signal: undefined })
  let isClosed = false
  let forgetSignal = () => {}
  const close = () => {
    isClosed = true
    forgetSignal()
    hub.close()
  }
  forgetSignal = onAbort(signal, close)

  const checkChannelOptions = (own: ConnectBusOptions) => {
    rejectOptions(
      own,
      ['fetch', 'method', 'headers', 'body', 'credentials'],
      'of a channel belongs to connectChannels',
    )
    if (isOnServer) checkRequests()
    const inherited = Object.entries({ retryMs, maxRetryMs, maxRetries, onEvicted, maxBufferSize }).filter(
      ([name]) => own[name as keyof ConnectBusOptions] === undefined,
    )
    return {
      checked: checkStreamOptions({ ...plainOptions(own, SSE_OPTIONS), ...Object.fromEntries(inherited) }),
      cursor: checkLastEventId(own.lastEventId),
      onEphemeral: checkBusStreamOptions(own).onEphemeral,
    }
  }
  const channel = (name: string, misplaced?: unknown): Channel => {
    warnOfIgnoredStart(misplaced, 'channel', [], START_ADVICE)
    if (checkName('name', name).length > MAX_CHANNEL_NAME_LENGTH) {
      throw outOfRange(`name must have at most ${MAX_CHANNEL_NAME_LENGTH} characters`)
    }
    const opener: ChannelOpener = {
      isRenderingOnServer: isOnServer,
      check: checkChannelOptions,
      open(own, createReader) {
        const { checked, cursor, onEphemeral } = checkChannelOptions(own)
        const stream = new ChannelStream(name, hub, checked, cursor, createReader, onEphemeral)
        if (isClosed) stream.close()
        else if (stream.readyState !== 2) hub.join(stream)
        return stream
      },
    }
    return { name, [OPENER]: opener } as Channel
  }
  return { channel, close, [dispose]: close } as ChannelConnection<Channels>
}
