/* A client that resumes as `EventSource` does, and audits every block that it reads. */

import { type BusEvent, isReservedType, type StateResyncRequired } from '../core/api/event.ts'
import type { EventBus } from '../core/bus.ts'
import { type ChannelMarker, MARKER_EVENT } from '../protocol/channels.ts'
import type { WireBlock } from './endpoint-connection.ts'
import { IdDiagnosis } from './id-diagnosis.ts'
import { type ReceivedFrame, ReplayAudit, type StreamExpectations } from './invariants.ts'
import { isTextOf, show } from './values.ts'
import { Violation } from './violation.ts'

/** These explain a failure, but are not one: a test of access rules expects a refusal. */
const CHANNEL_PROBLEMS = new Map<string, string>([
  ['refused', 'the route refused a channel: check its name and the login'],
  ['failed', "a channel failed: see the route's onError"],
] satisfies [ChannelMarker, string][])

export class EndpointClient {
  /** The next `Last-Event-ID`. */
  cursor: string | undefined
  /** It got `stream_ended`, a 204, or the marker that a channel gets instead. */
  knowsOfEnd = false
  /** The route may announce a loss although the ring still has the events. */
  acceptsAnyResync = false
  /** Its cursor is from before a restart, and no resync or snapshot has said so yet. */
  isResyncDue = false
  readonly audit: ReplayAudit
  readonly #diagnosis: IdDiagnosis
  /** The route has selected a channel. Before that, a block that looks like a marker is a greeting. */
  #hasChannels = false
  #channelProblem: string | undefined
  /** The route has sent a string as JSON, so its clients would parse plain text too. */
  #quotesStrings = false
  readonly #bus: EventBus
  readonly #published: BusEvent[]

  /** A client without a cursor starts wherever the endpoint's first ID puts it. */
  constructor(bus: EventBus, published: BusEvent[], after: 0 | undefined, expectations: StreamExpectations) {
    this.#bus = bus
    this.#published = published
    this.#diagnosis = new IdDiagnosis(published)
    this.cursor = after?.toString()
    this.audit = new ReplayAudit([{ events: published }], after, expectations, true)
  }

  get isBehind(): boolean {
    return this.audit.isBehind
  }

  /** Adds the likely cause to the error of a scenario. */
  explain(error: unknown): unknown {
    if (!this.#channelProblem || !(error instanceof Violation)) return this.#diagnosis.explain(error)
    return new Violation(error.code, `${this.#channelProblem}\nIf that is intended: ${error.message}`)
  }

  /** Returns the frame in a block. A cursor block, a greeting or a heartbeat has none. */
  take(block: WireBlock): ReceivedFrame | undefined {
    if (this.#takeMarker(block)) return undefined
    const id = block.id === undefined ? undefined : idIn(block.id)
    const frame = this.#frameIn(block, id)
    if (frame ? !isReservedType(frame.type) : block.data !== '' && block.event !== 'cursor')
      this.#diagnosis.note({ block, id, payload: frame ? frame.data : parseOrKeep(block.data) })
    if (frame?.type === 'state_resync_required') this.#checkResync(frame.data ?? {})
    if (frame?.type === 'snapshot' && !Number.isInteger(id)) {
      throw new Violation(
        'altered',
        'a snapshot needs an `id:` line with the ID of the last event in its state',
      )
    }
    if (frame?.type === 'stream_ended') this.knowsOfEnd = true
    if (frame?.type === 'snapshot' || frame?.type === 'state_resync_required') this.isResyncDue = false
    if (this.isResyncDue && frame && !isReservedType(frame.type)) {
      throw new Violation(
        'silent_gap',
        `event ${frame.id} of the new bus arrived, and no state_resync_required announced the restart`,
      )
    }
    // Some libraries give every message an ID. The current cursor moves nothing.
    const repeatsCursor = frame?.type === 'stream_ended' && block.id !== undefined && block.id === this.cursor
    if (frame) this.#addToAudit(repeatsCursor ? { ...frame, id: undefined } : frame)
    else if (Number.isInteger(id)) this.audit.position.id ??= id
    if (block.id !== undefined) this.cursor = block.id || undefined
    return frame
  }

  #takeMarker({ id, event, data }: WireBlock): boolean {
    if (id !== undefined || event !== MARKER_EVENT) return false
    this.#hasChannels ||= data === '0'
    if (!this.#hasChannels) return false
    if (data === 'complete') this.knowsOfEnd = true
    this.#channelProblem ??= CHANNEL_PROBLEMS.get(data)
    return true
  }

  /** The control frames of `followBus` may have an ID, if it is one that the client can resume from. */
  #addToAudit(frame: ReceivedFrame): void {
    const { id, type } = frame
    const carriesCursor = id !== undefined && (type === 'replay_complete' || type === 'state_resync_required')
    this.audit.add([carriesCursor ? { ...frame, id: undefined } : frame])
    if (!carriesCursor) return
    const { position } = this.audit
    position.id ??= id
    if (id >= position.id && id < position.due && id <= this.#bus.lastEventId) return
    throw new Violation(
      'altered',
      `the control frame ${type} has an ID, ${id}, that is not the client's position`,
    )
  }

  /** Accepts whole frames as JSON, and bare payloads, as JSON or text, with `id:` and `event:` lines. */
  #frameIn({ event, data }: WireBlock, id: number | undefined): ReceivedFrame | undefined {
    if (event === 'cursor') return undefined
    // A block without data only sets the cursor, unless an empty text is due.
    if (data === '' && id !== this.audit.position.due) return undefined
    const published = id === undefined ? undefined : this.#published[id - 1]
    if (published && !this.#quotesStrings && !isReservedType(event ?? '') && isTextOf(data, published.data))
      return { ...published, type: event ?? published.type }
    if (data === '') return undefined
    const value = parseOrKeep(data)
    const envelope = value as (ReceivedFrame & { v?: unknown }) | null
    if (envelope?.v === 1 && typeof envelope.type === 'string') return { ...envelope, id: envelope.id ?? id }
    if (event && isReservedType(event)) return { id, type: event, data: value }
    if (id === undefined) return undefined
    this.#quotesStrings ||= typeof value === 'string' && value === published?.data
    return { ...published, id, type: event ?? published?.type ?? 'message', data: value }
  }

  /** Otherwise an endpoint that never replays could pass by announcing a gap each time. */
  #checkResync({ reason, earliestAvailableId = 0, snapshot }: Partial<StateResyncRequired['data']>): void {
    const isRefused = reason === 'invalid_cursor' || reason === 'epoch_reset'
    const isNeedless = isRefused ? this.cursor !== '0' : earliestAvailableId > this.#bus.earliestAvailableId
    if (isNeedless && !snapshot && !this.acceptsAnyResync) {
      throw new Violation(
        'mismatch',
        `the endpoint announced a loss (${reason}) that did not happen, for the cursor ${show(this.cursor)}`,
      )
    }
  }
}

/** The event ID at the end of a cursor, or `NaN`. */
export function idIn(cursor: string): number {
  return Number(/\d+$/.exec(cursor)?.[0])
}

function parseOrKeep(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return text
  }
}
