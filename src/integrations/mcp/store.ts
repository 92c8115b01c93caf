/*
 * The event store: keeps the messages of an MCP transport on a bus. Each is an event that names its namespace and its stream.
 *
 * A client can resume from an ID if every later message of its stream is known to be on the bus. Otherwise the ID is unknown, so no
 * replay begins with a gap.
 */

import type { BusEvent, Frame, StateResyncRequired } from '../../core/api/event.ts'
import type { Cursor } from '../../protocol/cursor.ts'
import { check } from '../../util/check.ts'
import { evictOldest } from '../../util/evict-oldest.ts'
import { toJson } from '../../util/json-depth.ts'
import { markOpaque } from '../../util/mark-opaque.ts'
import { type DroppedMessages, droppedMessagesOf, MESSAGE_TYPE } from './dropped-messages.ts'
import { EventRejectedError, replayFailure } from './errors.ts'
import { formatEventId, type MessageAddress, parseEventId } from './event-id.ts'
import { type MessageBus, MessageReader } from './message-reader.ts'

/**
 * The `EventStore` of `@modelcontextprotocol/sdk` 1.x and `@modelcontextprotocol/server` 2.x. Messages are stored as
 * JSON, so a replay sends copies.
 */
export interface EventStore {
  /**
   * Stores a message and returns its ID. Messages are stored in call order.
   *
   * Rejects with `EventRejectedError` (`code: 'event_rejected'`), storing nothing, if the message is not
   * JSON-serializable, is nested more than 512 levels deep, or the bus has ended. Rejects with a `TypeError` for an
   * invalid argument. Errors from the bus's `publish` propagate.
   */
  storeEvent(streamId: string, message: object): Promise<string>
  /**
   * Resolves with the message's stream ID if all later messages of that stream are known to be retained, otherwise
   * with undefined. Rejects with `code: 'backend_unavailable'` if the bus delivers nothing for 30,000 ms. Errors from
   * the bus's `subscribe` propagate.
   */
  getStreamIdForEventId(eventId: string): Promise<string | undefined>
  /**
   * Sends every later message in the same stream in order, including those stored during the replay, and returns the
   * stream ID. Skips the SDK's empty priming messages. For an ID unknown to `getStreamIdForEventId`, sends nothing and
   * returns `''`.
   *
   * Rejects with `code: 'replay_gap'` if messages were dropped during the replay or since `getStreamIdForEventId` found
   * the ID, and with `code: 'backend_unavailable'` if the bus delivers nothing for 30,000 ms. Errors from `send`
   * propagate.
   */
  replayEventsAfter(lastEventId: string, replay: ReplayTarget): Promise<string>
}

/** The receiver of a replay. `send` is written as a method, since the SDKs have types of their own for messages. */
export interface ReplayTarget {
  send(eventId: string, message: object): Promise<void>
}

/** How many ids are remembered between `getStreamIdForEventId` and their replay, which the SDK asks for at once. */
const MAX_FOUND = 64

export class BusEventStore implements EventStore {
  readonly #bus: MessageBus
  readonly #namespace: string
  readonly #dropped: DroppedMessages
  /** The last message that this store has put on the bus. */
  #head: Cursor = { id: 0 }
  /** Ids that `getStreamIdForEventId` has found, and that were not replayed yet. */
  readonly #found = new Set<string>()

  constructor(bus: MessageBus, namespace: string) {
    markOpaque(this)
    this.#bus = bus
    this.#dropped = droppedMessagesOf(bus)
    this.#namespace = namespace
  }

  async storeEvent(streamId: string, message: object): Promise<string> {
    const stream = check('streamId', streamId, 'string')
    const data = copyOf(check('message', message, 'object'), toJson)
    if (data === undefined) throw new EventRejectedError()
    const namespace = this.#namespace
    // Read before publishing: if the bus is recreated meanwhile, the id is an old one and unknown, but never a wrong one.
    const { epoch } = this.#bus
    const event = await this.#bus.publish({ type: MESSAGE_TYPE, data, namespace, stream })
    if (!event) throw new EventRejectedError()
    const { id } = event
    if (epoch !== this.#head.epoch || id > this.#head.id) this.#head = { id, epoch }
    return formatEventId({ namespace, stream, epoch, number: id })
  }

  async getStreamIdForEventId(eventId: string): Promise<string | undefined> {
    const found = await this.#find(eventId)
    this.#found.delete(eventId)
    if (!found) return undefined
    found.reader.close()
    this.#found.add(eventId)
    evictOldest(this.#found, MAX_FOUND)
    return found.stream
  }

  async replayEventsAfter(lastEventId: string, replay: ReplayTarget): Promise<string> {
    check('send', check('replay', replay, 'object').send, 'function')
    const found = await this.#find(lastEventId)
    const wasFound = this.#found.delete(lastEventId)
    if (!found) {
      // `getStreamIdForEventId` has found the id. With `''`, the SDK would open a stream on which nothing ever comes.
      if (wasFound) throw replayGap()
      return ''
    }
    const { reader, ...address } = found
    let lastRead: MessageAddress = address
    try {
      for (;;) {
        let frame = reader.poll()
        if (!frame) {
          // Returns without a further `await`, so the SDK's own stream is in place before the next message is stored.
          if (reader.hasReached(this.#head)) return address.stream
          frame = await reader.next()
          if (!frame) throw replayGap()
        }
        if (frame.type === 'state_resync_required' && !this.#isHarmlessGap(lastRead, frame)) throw replayGap()
        if (!this.#isOf(address.stream, frame)) continue
        lastRead = { ...address, number: frame.id }
        if (!isPriming(frame.data)) await replay.send(formatEventId(lastRead), copyOf(frame.data) as object)
      }
    } finally {
      reader.close()
    }
  }

  /**
   * The address of a message, and a reader that begins after it. Undefined where the id is unknown, or something is missing.
   */
  async #find(eventId: string): Promise<(MessageAddress & { readonly reader: MessageReader }) | undefined> {
    const address = parseEventId(eventId)
    if (address?.namespace !== this.#namespace) return undefined
    const { stream, epoch, number } = address
    // Only this replay can send what another process stored a moment ago.
    if (this.#bus.catchUp) await this.#bus.catchUp()
    const reader = new MessageReader(this.#bus, epoch, number - 1)
    let first = await reader.next()
    // A bus on a backend may not have read yet what this store has put there.
    while (first?.type === 'replay_complete' && !reader.hasReached(this.#head)) first = await reader.next()
    if (
      first !== undefined &&
      (this.#isOf(stream, first) ? first.id === number : this.#isHarmlessGap(address, first))
    ) {
      return { ...address, reader }
    }
    reader.close()
    return undefined
  }

  /** Whether the frame reports a gap that contains no later message of this one's stream. */
  #isHarmlessGap(message: MessageAddress, frame: Frame): boolean {
    if (frame.type !== 'state_resync_required') return false
    const { reason, earliestAvailableId } = frame.data as StateResyncRequired['data']
    if (reason !== 'ring_evicted') return false
    return (
      earliestAvailableId === message.number + 1 || this.#dropped.isLastBefore(earliestAvailableId, message)
    )
  }

  #isOf(stream: string, frame: Frame): frame is BusEvent {
    return frame.type === MESSAGE_TYPE && frame.namespace === this.#namespace && frame.stream === stream
  }
}

/** Whether it is the empty message that the SDK stores to give a client an id before there is a message. */
function isPriming(message: unknown): boolean {
  return Object.keys(message as object).length === 0
}

/** A copy as JSON carries it. Undefined where JSON carries no object. */
function copyOf(
  message: unknown,
  serialize: (value: unknown) => string = JSON.stringify,
): object | undefined {
  try {
    const copy: unknown = JSON.parse(serialize(message))
    return typeof copy === 'object' && copy !== null ? copy : undefined
  } catch {
    return undefined
  }
}

function replayGap(): Error {
  return replayFailure('replay_gap', 'messages were dropped from the ring buffer before they were replayed')
}
