/*
 * ACP's Streamable HTTP: a POST for each message, one event stream for the connection, and one for each session. All streams resume
 * after a disconnect.
 *
 * A connection is in one of three states:
 *
 * - `open`: the bridge knows it.
 * - `lost`: the bridge has forgotten it, or was closed. The client may open another one and reopen its sessions.
 * - `closed`: the client has closed it.
 */

import { isCrossOrigin, type SseStream } from '../../../client/internal.ts'
import { createError } from '../../../util/errors.ts'
import { fieldsOf, isMessage, keyOf, type Message, OWN_METHODS } from '../messages.ts'
import { BRIDGE_CLOSED, CONNECTION_HEADER, IN_A_HEADER, LIMIT_REFUSALS, SESSION_HEADER } from '../wire.ts'
import { connectionIdHidden, explainConnectError } from './errors.ts'
import { type EventStreamOptions, openEventStream } from './event-stream.ts'
import {
  isHttpError,
  isStreamExpired,
  type RequestRules,
  retryAlways,
  sendUntilAccepted,
  wasNeverSent,
} from './http-request.ts'
import type { ClientSettings } from './options.ts'
import {
  type Connected,
  type Connection,
  type ConnectionListener,
  type Delivery,
  INITIALIZE_TIMEOUT_MS,
  type Transport,
} from './transport.ts'

const DELETE_TIMEOUT_MS = 10_000

export function httpTransport(settings: ClientSettings): Transport {
  return {
    async connect(initialize, signal) {
      try {
        return await postInitialize(settings, () => initialize, signal, { mayRetry: wasNeverSent })
      } catch (error) {
        throw explainConnectError(error, isCrossOrigin(settings.url))
      }
    },
    reconnect(initialize, signal, onLimit) {
      const mayRetry = (error: unknown): boolean => {
        const body = isHttpError(error) && error.status === 503 && error.body
        const refusal = LIMIT_REFUSALS.find((text) => text === body)
        if (refusal) onLimit(refusal)
        return true
      }
      return postInitialize(settings, initialize, signal, { mayRetry, hasNotFoundGrace: true })
    },
  }
}

async function postInitialize(
  settings: ClientSettings,
  initialize: () => Message,
  signal: AbortSignal,
  retries: Pick<RequestRules, 'mayRetry' | 'hasNotFoundGrace'>,
): Promise<Connected> {
  const request = {
    method: 'POST',
    headers: {},
    get body() {
      return JSON.stringify(initialize())
    },
  }
  const rules = { ...retries, timeoutMs: INITIALIZE_TIMEOUT_MS, signal, wantsText: true }
  const { headers, text } = await sendUntilAccepted(request, settings, rules)
  const id = headers.get(CONNECTION_HEADER)
  if (!id && isCrossOrigin(settings.url)) throw connectionIdHidden()
  const response: unknown = id && JSON.parse(text)
  if (!id || !isMessage(response) || keyOf(response.id) !== keyOf(initialize().id)) {
    throw createError('not_initialized', 'initialize received no response')
  }
  return { connection: new ClientHttpConnection(id, settings, signal), response }
}

interface SessionStream {
  readonly events: SseStream<Message>
  /** Resolves when the response headers have arrived. Rejects if they never do. */
  readonly whenOpen: Promise<void>
  /** Resolves when the last message was read. */
  readonly whenRead: Promise<unknown>
  /** Ends the stream as if its own request had failed with this error. */
  readonly fail: (error: unknown) => void
}

class ClientHttpConnection implements Connection {
  readonly id: string
  delayCount = 0
  readonly #settings: ClientSettings
  /** Aborts when the client ends. */
  readonly #signal: AbortSignal
  #listener!: ConnectionListener
  readonly #sessions = new Map<string, SessionStream>()
  /** How far the streams of closed sessions were read. The bridge retains them for a while. */
  readonly #closedAt = new Map<string, string | undefined>()
  /** Aborts when the connection is lost or closed, and with it every event stream. */
  readonly #streamsEnd = new AbortController()
  #state: 'open' | 'lost' | 'closed' = 'open'

  constructor(id: string, settings: ClientSettings, signal: AbortSignal) {
    this.id = id
    this.#settings = settings
    this.#signal = signal
  }

  listen(listener: ConnectionListener): void {
    this.#listener = listener
    void this.#readConnectionStream(this.#openEventStream(undefined))
  }

  get isLost(): boolean {
    return this.#state === 'lost'
  }

  canCarry(session: string): boolean {
    return IN_A_HEADER.test(session)
  }

  /** Retries until the bridge acknowledges the message, even if it may have it already: the bridge deduplicates. */
  async send(message: Message, session: string | undefined, delivery: Delivery = {}): Promise<void> {
    const isWithinLimit = limitHttpRetries(delivery.maxHttpRetries)
    // By the time of a refusal, another stream may have replaced this one.
    const stream = session === undefined ? undefined : this.#sessions.get(session)
    let isRetry = false
    const isRecovering = this.#settings.recovery.watch()
    const mayRetry = (error: unknown) => {
      // While the streams stand, the page has not slept, so this is a logout.
      if (isHttpError(error) && error.status === 401 && !isRecovering()) return false
      isRetry = true
      this.delayCount++
      delivery.mayHaveArrived ||= !wasNeverSent(error) && !wasNotProcessed(error)
      return isWithinLimit(error)
    }
    const beforeRetry = () => {
      if (!delivery.mustPause?.()) return
      delivery.pausedOn = this
      throw createError('connection_lost', 'the stream of the session was lost')
    }
    const json = JSON.stringify(message)
    const request = {
      method: 'POST',
      headers: this.#headersFor(session),
      get body(): string {
        return isRetry && delivery.lateMessage ? JSON.stringify(delivery.lateMessage()) : json
      },
    }
    const rules = { mayRetry, beforeRetry, timeoutMs: this.#settings.connectTimeoutMs, signal: this.#signal }
    try {
      await sendUntilAccepted(request, this.#settings, rules)
    } catch (error) {
      if (isUnknownConnection(error)) this.#lose(error)
      else if (isStreamExpired(error)) {
        delivery.pausedOn = this
        // The stream's own retry may be `maxRetryMs` away.
        stream?.fail(error)
        await stream?.whenRead
      }
      throw error
    }
  }

  /** Opens the stream of a session, unless it is open. Resolves when its response headers have arrived. */
  openSession(session: string, maxHttpRetries?: number): Promise<void> {
    const openAgain = () => this.openSession(session, maxHttpRetries)
    const known = this.#sessions.get(session)
    // A stream that is still closing would not deliver the response.
    if (known) return this.#closedAt.has(session) ? known.whenRead.then(openAgain) : known.whenOpen
    const cursor = this.#closedAt.get(session)
    const wasClosed = this.#closedAt.delete(session)
    const isWithinLimit = limitHttpRetries(maxHttpRetries)
    let hasOpened = false
    let failure: unknown
    const fail = (error: unknown): void => {
      failure = error
      events.close()
    }
    let resolveOpened = () => {}
    const opened = new Promise<void>((resolve) => {
      resolveOpened = resolve
    })
    const events = this.#openEventStream(session, {
      cursor,
      onOpen() {
        hasOpened = true
        resolveOpened()
      },
      onRetry(error) {
        if (!hasOpened && !isWithinLimit(error)) fail(error)
      },
    })
    const whenRead = this.#read(events, session).then((error = failure) => {
      this.#sessions.delete(session)
      // Before that, `whenOpen` reports the error.
      if (hasOpened && this.#state === 'open') this.#listener.onSessionEnd(session, error)
      return error
    })
    const failed = whenRead.then((error) => {
      // The bridge has not retained the closed stream, so a new one starts.
      if (wasClosed && !hasOpened && isHttpError(error) && error.status === 409) return openAgain()
      return error === undefined ? undefined : Promise.reject(error)
    })
    const whenOpen = Promise.race([opened, failed])
    whenOpen.catch(() => {})
    this.#sessions.set(session, { events, whenOpen, whenRead, fail })
    return whenOpen
  }

  closeSession(session: string): void {
    const events = this.#sessions.get(session)?.events
    this.#closedAt.set(session, events?.cursor)
    events?.close()
  }

  /** Ends all streams, and tells the bridge. */
  async close(): Promise<void> {
    const wasOpen = this.#state === 'open'
    this.#state = 'closed'
    this.#streamsEnd.abort()
    if (!wasOpen) return
    const request = { method: 'DELETE', headers: this.#headersFor(undefined) }
    const timeoutMs = Math.min(this.#settings.connectTimeoutMs, DELETE_TIMEOUT_MS)
    const rules = { mayRetry: retryAlways, timeoutMs, signal: new AbortController().signal }
    // Without a DELETE, the bridge ends the connection after its grace period.
    await sendUntilAccepted(request, { ...this.#settings, maxRetries: 0 }, rules).catch(() => {})
  }

  #lose(cause: unknown): void {
    if (this.#state !== 'open') return
    this.#state = 'lost'
    this.#streamsEnd.abort()
    this.#listener.onLost(cause, [])
  }

  #headersFor(session: string | undefined): Record<string, string> {
    return { [CONNECTION_HEADER]: this.id, ...(session !== undefined && { [SESSION_HEADER]: session }) }
  }

  #openEventStream(
    session: string | undefined,
    { cursor, onOpen, onRetry }: Pick<EventStreamOptions, 'cursor' | 'onOpen' | 'onRetry'> = {},
  ): SseStream<Message> {
    const { recovery } = this.#settings
    const events = openEventStream(this.#settings, {
      session,
      cursor,
      headers: this.#headersFor(session),
      signal: this.#streamsEnd.signal,
      onOpen() {
        recovery.end(events)
        onOpen?.()
      },
      onRetry(error) {
        recovery.begin(events)
        onRetry?.(error)
      },
    })
    return events
  }

  /** Reads a stream to its end. Resolves with the error that ended it. */
  async #read(events: SseStream<Message>, session?: string): Promise<unknown> {
    try {
      for await (const message of events) {
        if (this.#state !== 'open') return undefined
        if (isBridgeClosed(message)) this.#lose(undefined)
        else this.#listener.onMessage(message, session)
      }
    } catch (error) {
      if (!isUnknownConnection(error)) return error
      this.#lose(error)
    } finally {
      this.#settings.recovery.end(events)
    }
    return undefined
  }

  async #readConnectionStream(events: SseStream<Message>): Promise<void> {
    const error = await this.#read(events)
    // The last messages of the agent may still be on their way on the streams of its sessions.
    if (error === undefined) await Promise.all([...this.#sessions.values()].map(({ whenRead }) => whenRead))
    if (this.#state === 'open') this.#listener.onEnd(error)
  }
}

function isUnknownConnection(error: unknown): boolean {
  return isHttpError(error) && (error.status === 404 || error.status === 410)
}

/** Returns a function that takes each failure of one request, and says whether it may be retried. */
function limitHttpRetries(maxRetries = Infinity): (error: unknown) => boolean {
  let count = 0
  return (error) => !isHttpError(error) || ++count <= maxRetries
}

/** With any other retryable status, the bridge may have processed the request. */
function wasNotProcessed(error: unknown): boolean {
  return isHttpError(error) && /^(401|425|429|503)$/.test(`${error.status}`)
}

function isBridgeClosed({ method, params }: Message): boolean {
  return method === `${OWN_METHODS}stream_error` && fieldsOf(params).code === BRIDGE_CLOSED
}
