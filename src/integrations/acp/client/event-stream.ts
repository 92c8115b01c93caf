/* Reads the SSE stream of a session or of the connection as JSON-RPC messages. */

import {
  type BlockReader,
  type BlockReports,
  blockTooLarge,
  CursorTracker,
  type EndDetails,
  type FrameBuffer,
  isLastFrame,
  ResumingStream,
  type ResyncData,
  RetryPolicy,
  type SseRetry,
  type SseStream,
  StreamRequests,
} from '../../../client/internal.ts'
import { createError } from '../../../util/errors.ts'
import { errorResponse, isMessage, type Message, OWN_METHODS, ownNotification } from '../messages.ts'
import { BRIDGE_CLOSED, EVENT_STREAM } from '../wire.ts'
import type { ClientSettings } from './options.ts'

/**
 * The cursor before all IDs. The first request sends it, so that a disconnect before the first message loses nothing. It also tells
 * a bridge that the client is starting the stream, not resuming it.
 */
const START = '0'

export interface EventStreamOptions {
  /** Undefined: the connection's own stream. */
  readonly session: string | undefined
  readonly headers: Record<string, string>
  readonly signal: AbortSignal
  /** How far the stream was read before. */
  readonly cursor?: string | undefined
  /** Called with the response headers of each connection. */
  readonly onOpen?: () => void
  /** Called for each failure that will be retried. */
  readonly onRetry?: (error: unknown) => void
}

/** Reads the stream after the cursor, or from its first message on. */
export function openEventStream(
  settings: ClientSettings,
  { session, headers: own, signal, cursor = START, onOpen, onRetry }: EventStreamOptions,
): SseStream<Message> {
  let reader: MessageBlockReader | undefined
  const options = {
    ...settings,
    headers: async () => settings.headersWith({ ...own, Accept: EVENT_STREAM }),
    lastEventId: cursor,
    signal,
    onOpen(response: { url: string; headers: Headers }) {
      settings.storeCookies(response)
      reader?.connected()
      onOpen?.()
    },
    onRetry(retry: SseRetry) {
      onRetry?.(retry.error)
      return settings.onRetry?.(retry)
    },
  }
  return new ResumingStream<Message>(new StreamRequests(settings.url, options, true), options, {
    isBus: true,
    hasSteadyProbes: true,
    // Here, a 404 means that the bridge has forgotten the connection.
    retries: new RetryPolicy({ ...options, notFoundGraceMs: 0 }),
    createReader: (buffer, reports) => {
      reader = new MessageBlockReader(session, buffer, reports)
      return reader
    },
  })
}

/** Parses the messages, and drops duplicates. */
class MessageBlockReader implements BlockReader {
  readonly #session: string | undefined
  readonly #buffer: FrameBuffer<Message>
  readonly #reports: BlockReports
  readonly #tracker: CursorTracker
  #connections = 0
  /** The stream has reconnected, and the server may have no IDs to resume from. */
  #mayHaveGap = false

  constructor(session: string | undefined, buffer: FrameBuffer<Message>, reports: BlockReports) {
    this.#session = session
    this.#buffer = buffer
    this.#reports = reports
    this.#tracker = new CursorTracker(buffer, (data) => this.#reportGap(data))
  }

  /** The stream has a new connection. */
  connected(): void {
    this.#connections++
    this.#mayHaveGap = this.#connections > 1 && this.#buffer.cursor === START
  }

  read(id: string | undefined, event = 'message', data: string): void {
    if (id !== undefined && !this.#tracker.moveTo(id, data !== '')) return
    if (this.#mayHaveGap) {
      // A bridge sends an ID first. Other servers have none, and what they sent during the disconnect is lost.
      if (id === undefined) this.#reportGap({ reason: 'not_resumable' })
      this.#mayHaveGap = false
    }
    if (!data) return
    let message: Message
    try {
      message = parseMessage(data)
    } catch (error) {
      this.#reports.onUnreadable(error as Error, { event, data, cursor: this.#buffer.cursor })
      return
    }
    const control = id === undefined ? controlTypeOf(message) : undefined
    if (control === 'state_resync_required') this.#tracker.resync(message.params as ResyncData | null)
    this.#buffer.put(message)
    if (control && isLastFrame(control)) this.#reports.onLastFrame(control, endDetailsOf(message))
  }

  /** A response has no event ID, so no resync frame can report it. Its request gets an error instead. */
  skip(id: string | undefined, event = 'message', data: string): void {
    if (id !== undefined) {
      this.#tracker.skip(id)
      return
    }
    const error = blockTooLarge()
    const rpcId = RESPONSE_ID.exec(data)?.[1]
    if (rpcId) this.#buffer.put(errorResponse(JSON.parse(rpcId), error.message, { code: 'too_large' }))
    else this.#reports.onUnreadable(error, { event, data: '', cursor: this.#buffer.cursor })
  }

  #reportGap(data: object): void {
    const about = this.#session === undefined ? {} : { sessionId: this.#session }
    this.#buffer.put(ownNotification('state_resync_required', { ...about, ...data }))
  }
}

/** The JSON-RPC ID at the start of a response, as bridges write it. */
const RESPONSE_ID = /^\{"jsonrpc":"2\.0","id":("(?:[^"\\]|\\.)*"|-?\d+),"(?:result|error)":/

function parseMessage(data: string): Message {
  const message: unknown = JSON.parse(data)
  if (!isMessage(message))
    throw createError('invalid_message', 'invalid JSON-RPC message', { type: TypeError })
  return message
}

/** The type of the control frame that the bridge sent as this notification. */
function controlTypeOf({ method }: Message): string | undefined {
  return typeof method === 'string' && method.startsWith(OWN_METHODS)
    ? method.slice(OWN_METHODS.length)
    : undefined
}

/** When a bridge was closed, its connections are gone, although another bridge may listen at the same address. */
function endDetailsOf({ params }: Message): EndDetails {
  const details = (params ?? {}) as EndDetails
  return details.code === BRIDGE_CLOSED ? { ...details, code: 'gone' } : details
}
