/*
 * A stream of messages to one client, the connection's own or that of a session. It survives the client's connections: each GET
 * goes on where the last one stopped.
 *
 * Notifications and questions are the events of a bus, whose ring keeps them for replay. Answers are replies of a resumable
 * session: they have no id, and are sent again until the client has confirmed them.
 *
 * States:
 *
 * - *Waiting* for the first GET, which has the time of the grace.
 * - *Attached*: a client reads the stream.
 * - *Detached*: the client has left, and has the time of the grace to come back.
 * - *Closed*: by `close`, because the grace is over, or because more answers had to be kept than the limits allow.
 *
 * Back-pressure: the agent waits for a client that reads (`whenCaughtUp`), so that this one misses nothing, however small the
 * ring is. It does not wait for a client that has stopped reading or is away: the ring keeps the last messages for that one.
 */

import { EventBus } from '../../core/bus.ts'
import { sizeOf } from '../../core/encoding-cache.ts'
import type { Frame } from '../../index.ts'
import type { Cursor } from '../../last-event-id/index.ts'
import type { ResumableSession, SessionRegistry } from '../../session/index.ts'
import type { TransportStream } from '../../stream/transport.ts'
import { after } from '../../util/timer.ts'
import { isRequest, type Message, ownNotification, undeliverable } from '../messages.ts'
import type { BridgeSettings } from './options.ts'
import { openAcpTransport, REPLAY_COMPLETE } from './sse-transport.ts'

export interface AcpStreamOptions {
  readonly registry: SessionRegistry
  /** Names the stream in the registry. */
  readonly id: string
  /** The ACP session that the stream is about. Undefined for the own stream of a connection. */
  readonly sessionId: string | undefined
  readonly graceMs: number
  /** How long a client may take for one message; 0 = for ever, where the transport itself sees whether bytes are taken. */
  readonly stallTimeoutMs: number
  readonly settings: BridgeSettings
  readonly listener: StreamListener
}

/** The client has left, has come back, or has opened the stream anew; or nobody came in time. */
export type StreamChange = 'stream_detached' | 'stream_reclaimed' | 'stream_replaced' | 'session_expired'

export interface StreamListener {
  onChange(change: StreamChange): void
  /** The stream has ended for good. */
  onClose(reason: string | undefined): void
  /** Whether a question still waits for its answer. One that does not is left out of the stream. */
  isOpen(question: Message): boolean
}

/** The type of every event of the bus. Clients do not see it. */
const EVENT_TYPE = 'acp'

/**
 * History is sent no further ahead of a client than this, so that the ring still has what was on its way when the connection is
 * cut.
 */
const MAX_HISTORY_BACKLOG = 16

/**
 * A client has stopped reading if it takes nothing for so long. Behind a slow link it may take nothing for seconds: the systems on the
 * way hold megabytes, and take more only when much of that has arrived.
 */
const STUCK_MS = 10_000

/**
 * The data of an event: one message. Its JSON is made when it is published, if the ring is bounded in bytes, and kept with the
 * event. The message is then released, since it takes twice the memory of its JSON, which the bound does not count.
 */
class PublishedMessage {
  message: Message | undefined
  /** Bytes of everything that the stream has published up to here, where the ring is bounded in bytes. */
  endByte = 0

  constructor(message: Message) {
    this.message = message
  }

  toJSON(): Message | undefined {
    return this.message
  }
}

export class AcpStream {
  readonly #options: AcpStreamOptions
  readonly #bus: EventBus
  /** Carries the stream from one GET to the next. Not a session of ACP. */
  readonly #session: ResumableSession
  readonly #stopWaiting: () => void
  /** Not `#bus.lastEventId`, which also counts the fences that `#session` publishes. */
  #lastPublishedId = 0
  #publishedBytes = 0
  /** The last event that was given to a GET. */
  #lastSentId = 0
  #sentBytes = 0
  #hasStoppedReading = false
  #wasOpened = false
  /** Questions that may still be open, with their ids in the ring. */
  readonly #questions = new Map<Message, number>()
  /** Called when a message was given to a GET, and when a GET comes or goes. */
  readonly #onProgress = new Set<() => void>()
  #catchingUp: Promise<void> | undefined

  constructor(options: AcpStreamOptions) {
    const { registry, id, graceMs, settings, listener } = options
    const { ringSize, limits, connectionGraceMs } = settings
    this.#options = options
    this.#bus = new EventBus({ ringSize, maxRingBytes: limits.maxRingBytes })
    this.#session = registry.create({
      id,
      bus: this.#bus,
      graceMs,
      stallTimeoutMs: options.stallTimeoutMs,
      limits: { maxReplies: limits.maxReplies, maxReplyBytes: limits.maxReplyBytes },
      translate: (frame) => this.#translate(frame),
      onDetach: () => {
        this.#progressed()
        listener.onChange('stream_detached')
      },
      onReclaim: () => listener.onChange('stream_reclaimed'),
      onReplace: () => listener.onChange('stream_replaced'),
      onExpire: () => listener.onChange('session_expired'),
      onClose: (reason) => this.#closed(reason),
    })
    // Without a grace, the first GET still needs time to come.
    this.#stopWaiting = after(graceMs || connectionGraceMs, () => {
      listener.onChange('session_expired')
      this.close('expired')
    })
  }

  /** A client reads the stream. */
  get isAttached(): boolean {
    return this.#session.state === 'attached'
  }

  /** A client has read the stream, and may come back to it. */
  get wasOpened(): boolean {
    return this.#wasOpened
  }

  /** Publishes a notification or a question. Returns its id, or undefined if JSON cannot carry it or the stream has ended. */
  publish(message: Message): number | undefined {
    const data = new PublishedMessage(message)
    const event = this.#bus.publish({ type: EVENT_TYPE, data })
    if (!event) return undefined
    const { id } = event
    this.#lastPublishedId = id
    const isBoundedInBytes = this.#options.settings.limits.maxRingBytes < Infinity
    if (isBoundedInBytes) this.#publishedBytes += sizeOf(event)
    data.endByte = this.#publishedBytes
    // A question is kept, to see later whether it is still open.
    if (isRequest(message)) this.#noteQuestion(message, id)
    else if (isBoundedInBytes) data.message = undefined
    return id
  }

  /** Sends an answer after everything that was published before. An error takes its place if JSON cannot carry it. */
  reply(answer: Message): void {
    try {
      this.#session.reply(answer)
    } catch {
      this.#session.reply(undeliverable(answer.id))
    }
  }

  /** Names this stream in cursors. */
  get epoch(): string {
    return this.#bus.epoch
  }

  /** The response to a GET. `hasInvalidCursor`: its `Last-Event-ID` is no cursor. The first message then says so. */
  attach(request: Request, cursor: Cursor | undefined, hasInvalidCursor: boolean): Response {
    const { epoch, earliestAvailableId } = this.#bus
    const { heartbeatMs, maxDurationMs } = this.#options.settings
    // The client of the official SDK sends no cursor, and does not reconnect.
    const { transport, response } = openAcpTransport(request, epoch, heartbeatMs, cursor ? maxDurationMs : 0)
    if (hasInvalidCursor) {
      const data = { reason: 'invalid_cursor', earliestAvailableId, epoch }
      void transport.send(this.#ownNotification('state_resync_required', data))
    }
    // A client that has no cursor of this stream yet gets one ahead of everything else, and knows by it that the stream can be resumed.
    if (cursor?.id === 0 && cursor.epoch === undefined) void transport.cursor?.(0)
    this.attachTransport(transport, cursor)
    return response
  }

  /** Sends the stream over this transport from now on. Without a cursor, it begins after what the last transport took. */
  attachTransport(transport: TransportStream, cursor?: Cursor): void {
    this.#stopWaiting()
    this.#session.attach(transport, cursor && { lastEventId: cursor.id, epoch: cursor.epoch })
    this.#wasOpened = true
    this.#progressed()
  }

  /** Resolves when the client has come, or has taken a message. Undefined: it is here, and has taken most of what there was. */
  whenReady(): Promise<void> | undefined {
    if (this.#session.state === 'closed') return undefined
    if (this.isAttached && this.#backlog < MAX_HISTORY_BACKLOG) return undefined
    return new Promise((resolve) => {
      const finish = () => {
        this.#onProgress.delete(finish)
        resolve()
      }
      this.#onProgress.add(finish)
    })
  }

  /**
   * Resolves when the agent may go on: the client has taken most of the ring, or takes nothing any more. Undefined: at once. The agent
   * waits only if a client that reads has half of the ring ahead of it, since more might be dropped before it gets there.
   */
  whenCaughtUp(): Promise<void> | undefined {
    if (!this.isAttached || this.#hasStoppedReading || this.#unreadShare <= 1 / 2) return undefined
    this.#catchingUp ??= new Promise((resolve) => {
      let stopTimer = () => {}
      const progressed = () => {
        const isBehind = this.isAttached && !this.#hasStoppedReading && this.#unreadShare > 1 / 4
        if (isBehind) return
        stopTimer()
        this.#onProgress.delete(progressed)
        this.#catchingUp = undefined
        resolve()
      }
      const watch = (lastSentId: number) => {
        stopTimer = after(STUCK_MS, () => {
          this.#hasStoppedReading = lastSentId === this.#lastSentId
          if (this.#hasStoppedReading) progressed()
          else watch(this.#lastSentId)
        })
      }
      this.#onProgress.add(progressed)
      watch(this.#lastSentId)
    })
    return this.#catchingUp
  }

  #progressed(): void {
    for (const callback of this.#onProgress) callback()
  }

  /** Ends the stream after what was published. The client can still fetch that within the grace. */
  end(): void {
    this.#bus.end()
  }

  /** Ends at once. An attached client is told the reason. */
  close(reason: string): void {
    this.#session.close(reason)
  }

  get #backlog(): number {
    return this.#lastPublishedId - this.#lastSentId
  }

  /** How much of the ring the client has not taken, in messages or in bytes, whichever is more. */
  get #unreadShare(): number {
    const { ringSize, limits } = this.#options.settings
    // A ring of one message holds the one that is being sent.
    const messages = this.#backlog / Math.max(ringSize, 2)
    return Math.max(messages, (this.#publishedBytes - this.#sentBytes) / limits.maxRingBytes)
  }

  /** Returns what the transport is to send for a frame of the bus: an event, a message, or undefined for nothing. */
  #translate(frame: Frame): unknown {
    const { listener } = this.#options
    if (frame.id === undefined) {
      if (frame.type === 'replay_complete') return REPLAY_COMPLETE
      // The agent waits for the client, so there is nothing to warn of.
      if (frame.type === 'slow_client_warning') return undefined
      if (frame.type === 'state_resync_required') this.#askAgain(frame.data.earliestAvailableId)
      return this.#ownNotification(frame.type, frame.data as object)
    }
    const { message, endByte } = frame.data as PublishedMessage
    this.#lastSentId = frame.id
    this.#sentBytes = endByte
    this.#hasStoppedReading = false
    this.#progressed()
    return message && isRequest(message) && !listener.isOpen(message) ? undefined : frame
  }

  #noteQuestion(question: Message, id: number): void {
    for (const [other] of this.#questions) {
      if (!this.#options.listener.isOpen(other)) this.#questions.delete(other)
    }
    this.#questions.set(question, id)
  }

  /** Publishes open questions anew that have left the ring, or the agent would wait for ever. Clients know their ids. */
  #askAgain(earliestAvailableId: number): void {
    for (const [question, id] of [...this.#questions]) {
      if (id < earliestAvailableId && this.#options.listener.isOpen(question)) this.publish(question)
    }
  }

  #ownNotification(type: string, data: object): Message {
    const { sessionId } = this.#options
    return ownNotification(type, { ...(sessionId !== undefined && { sessionId }), ...data })
  }

  #closed(reason: string | undefined): void {
    this.#stopWaiting()
    // Releases the ring.
    this.#bus.close({ drain: false })
    this.#progressed()
    this.#options.listener.onClose(reason)
  }
}
