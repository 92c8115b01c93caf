/*
 * A client's connection to a bridge over HTTP: the messages to it, the connection's own event stream, and one more for each session. All
 * streams survive cuts by themselves.
 *
 * States:
 *
 * - *Open*: the bridge knows the connection.
 * - *Lost*: the bridge has forgotten it, or was closed. The client may open another one, and come back to its sessions.
 * - *Over*: the agent is gone, the connection's own stream has failed for good, or the client has closed it.
 */

import { isCrossOrigin, type SseStream } from '../../client/internal.ts'
import { createError } from '../../util/errors.ts'
import { isMessage, keyOf, type Message, OWN_METHODS } from '../messages.ts'
import { BRIDGE_CLOSED, CONNECTION_HEADER, IN_A_HEADER, SESSION_HEADER } from '../wire.ts'
import type { BridgeConnection, Connected, ConnectionListener, Wire } from './connection.ts'
import { explainFailure, hiddenConnection } from './errors.ts'
import { openEvents } from './events.ts'
import type { ClientSettings } from './options.ts'
import { isHttpError, type PostRules, repeatAlways, repeatIfNeverSent, sendUntilAccepted } from './posts.ts'

// An agent may be a program that is downloaded before it starts.
export const INITIALIZE_MS = 120_000
const DELETE_MS = 10_000

export function httpWire(settings: ClientSettings): Wire {
  return {
    async connect(greeting, signal) {
      try {
        return await postInitialize(settings, greeting, signal, { mayRepeat: repeatIfNeverSent })
      } catch (error) {
        throw explainFailure(error, isCrossOrigin(settings.url))
      }
    },
    reconnect: (greeting, signal) =>
      postInitialize(settings, greeting, signal, { mayRepeat: repeatAlways, hasNotFoundGrace: true }),
  }
}

async function postInitialize(
  settings: ClientSettings,
  greeting: Message,
  signal: AbortSignal,
  retries: Pick<PostRules, 'mayRepeat' | 'hasNotFoundGrace'>,
): Promise<Connected> {
  const request = { method: 'POST', headers: {}, body: JSON.stringify(greeting) }
  const rules = { ...retries, timeoutMs: INITIALIZE_MS, signal, wantsText: true }
  const { headers, text } = await sendUntilAccepted(request, settings, rules)
  const id = headers.get(CONNECTION_HEADER)
  if (!id && isCrossOrigin(settings.url)) throw hiddenConnection()
  const answer: unknown = id && JSON.parse(text)
  if (!id || !isMessage(answer) || keyOf(answer.id) !== keyOf(greeting.id)) {
    throw createError('not_initialized', 'initialize received no response')
  }
  return { connection: new HttpBridgeConnection(id, settings), answer }
}

interface SessionEvents {
  readonly events: SseStream<Message>
  /** Resolves when the bridge has begun to send the stream. Rejects if it never does. */
  readonly whenOpen: Promise<void>
  /** Resolves when the last message was read. */
  readonly whenRead: Promise<unknown>
}

class HttpBridgeConnection implements BridgeConnection {
  readonly id: string
  readonly #settings: ClientSettings
  #listener!: ConnectionListener
  readonly #sessions = new Map<string, SessionEvents>()
  /** How far the streams of closed sessions were read. The bridge keeps them for a while. */
  readonly #closedAt = new Map<string, string | undefined>()
  /** Aborts when the connection is lost or over, and with it every event stream. */
  readonly #streamsEnd = new AbortController()
  #state: 'open' | 'lost' | 'over' = 'open'

  constructor(id: string, settings: ClientSettings) {
    this.id = id
    this.#settings = settings
  }

  listen(listener: ConnectionListener): void {
    this.#listener = listener
    void this.#readOwn(this.#openEvents(undefined))
  }

  get isLost(): boolean {
    return this.#state === 'lost'
  }

  canCarry(session: string): boolean {
    return IN_A_HEADER.test(session)
  }

  /**
   * Resolves when the bridge has the message. Until then it is sent again, also when the answer to it was cut off: the bridge runs it
   * once. Rejects like `sendUntilAccepted`, and sets `doubt.mayHaveArrived` where the bridge may have the message all the same.
   */
  async post(
    message: Message,
    session: string | undefined,
    signal: AbortSignal,
    doubt = { mayHaveArrived: false },
  ): Promise<void> {
    const mayRepeat = (error: unknown) => {
      doubt.mayHaveArrived ||= !repeatIfNeverSent(error) && !isRefusal(error)
      return true
    }
    const request = { method: 'POST', headers: this.#headersFor(session), body: JSON.stringify(message) }
    const rules = { mayRepeat, timeoutMs: this.#settings.connectTimeoutMs, signal }
    try {
      await sendUntilAccepted(request, this.#settings, rules)
    } catch (error) {
      if (isUnknownConnection(error)) this.#lose(error)
      throw error
    }
  }

  /**
   * Opens the stream of a session, unless it is open. Resolves when the bridge has begun to send it. An answer that the bridge sends
   * from then on comes after all that it has sent about the session before.
   */
  openSession(session: string): Promise<void> {
    const known = this.#sessions.get(session)
    // A stream that is still closing would not bring the response.
    if (known && this.#closedAt.has(session)) return known.whenRead.then(() => this.openSession(session))
    if (known) return known.whenOpen
    let hasOpened = false
    let onOpen = () => {}
    const isOpen = new Promise<void>((resolve) => {
      onOpen = () => {
        hasOpened = true
        resolve()
      }
    })
    const events = this.#openEvents(session, onOpen, this.#closedAt.get(session))
    const wasClosed = this.#closedAt.delete(session)
    const whenRead = this.#read(events, session).then((error) => {
      this.#sessions.delete(session)
      // Otherwise this is for those who wait for `whenOpen`.
      if (hasOpened && this.#state === 'open') this.#listener.onSessionEnd(session, error)
      return error
    })
    const hasFailed = whenRead.then((error) => {
      // The bridge has not kept the stream, so a new one begins.
      if (wasClosed && !hasOpened && isHttpError(error) && error.status === 409)
        return this.openSession(session)
      return error === undefined ? undefined : Promise.reject(error)
    })
    const whenOpen = Promise.race([isOpen, hasFailed])
    whenOpen.catch(() => {})
    this.#sessions.set(session, { events, whenOpen, whenRead })
    return whenOpen
  }

  /** Reads no more about a session. */
  closeSession(session: string): void {
    const events = this.#sessions.get(session)?.events
    this.#closedAt.set(session, events?.cursor)
    events?.close()
  }

  /** Ends all streams, and tells the bridge. */
  async close(): Promise<void> {
    const wasOpen = this.#state === 'open'
    this.#state = 'over'
    this.#streamsEnd.abort()
    if (!wasOpen) return
    const request = { method: 'DELETE', headers: this.#headersFor(undefined) }
    const timeoutMs = Math.min(this.#settings.connectTimeoutMs, DELETE_MS)
    const rules = { mayRepeat: repeatAlways, timeoutMs, signal: new AbortController().signal }
    // Without a DELETE, the bridge ends the connection when its grace is over.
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

  #openEvents(session: string | undefined, onOpen = () => {}, cursor?: string): SseStream<Message> {
    const headers = this.#headersFor(session)
    return openEvents(this.#settings, { session, headers, signal: this.#streamsEnd.signal, cursor, onOpen })
  }

  /** Reads a stream to its end. Resolves with the error that ended it. */
  async #read(events: SseStream<Message>, session?: string): Promise<unknown> {
    try {
      for await (const message of events) {
        if (this.#state !== 'open') return undefined
        if (saysBridgeClosed(message)) this.#lose(undefined)
        else this.#listener.onMessage(message, session)
      }
    } catch (error) {
      if (!isUnknownConnection(error)) return error
      this.#lose(error)
    }
    return undefined
  }

  async #readOwn(events: SseStream<Message>): Promise<void> {
    const error = await this.#read(events)
    // The last messages of the agent may still be on their way on the streams of its sessions.
    if (error === undefined) await Promise.all([...this.#sessions.values()].map(({ whenRead }) => whenRead))
    if (this.#state === 'open') this.#listener.onEnd(error)
  }
}

function isUnknownConnection(error: unknown): boolean {
  return isHttpError(error) && (error.status === 404 || error.status === 410)
}

/** The server did not take the request. With any other status that can be tried again, it may have. */
function isRefusal(error: unknown): boolean {
  return isHttpError(error) && /^(425|429|503)$/.test(`${error.status}`)
}

function saysBridgeClosed({ method, params }: Message): boolean {
  return (
    method === `${OWN_METHODS}stream_error` && (params as { code?: unknown } | null)?.code === BRIDGE_CLOSED
  )
}
