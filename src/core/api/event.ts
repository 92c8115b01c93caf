/*
 * The frames of a bus. Events have an id, which moves the cursor of whoever reads them. Control frames tell a subscriber
 * something about its own stream; they have no id and move no cursor.
 */

import { CONTROL_TYPES } from '../../protocol/control-types.ts'

/** The version of the envelope, in `v` of every event and control frame. */
export const EVENT_SCHEMA_VERSION = 1

/**
 * A published, frozen event. IDs are consecutive per bus (1, 2, 3 …) and never reused. It has its own copy of the
 * publisher's plain data, which all local subscribers share: do not mutate it.
 */
export interface BusEvent<Type extends string = string, Data = unknown> {
  /** The event's position in its epoch. Pass it as `lastEventId` to resume after this event. */
  readonly id: number
  /** The envelope version, `EVENT_SCHEMA_VERSION`. */
  readonly v: 1
  /** The name that the publisher gave. It determines the type of `data`, and becomes the SSE event name. */
  readonly type: Type
  /** The payload as it was published, shared among local subscribers. Over HTTP and shared logs, it passes through JSON. */
  readonly data: Data
  /** Set by the publisher, so that a client can recognize its own events. The bus does not interpret it. */
  readonly originatorClientId?: string
  /** The source of the event, for the `system` patterns of `resumable-bus/router`. */
  readonly system?: string
  /** The subject of the event, for the `path` patterns of `resumable-bus/router`. */
  readonly path?: string
  /** The publisher's metadata, such as a trace ID. The bus does not interpret it, and clients receive it. */
  readonly _meta?: Record<string, unknown>
  /** Additional properties from the publisher. Undefined values are omitted. */
  readonly [extra: string]: unknown
}

/** An event from `publishEphemeral`. It has no ID, is never retained, and reaches only `onEphemeral` callbacks. */
export interface EphemeralEvent<Type extends string = string, Data = unknown> {
  readonly id?: undefined
  readonly v: 1
  readonly type: Type
  readonly data: Data
  /** Additional properties from the publisher, as in `BusEvent`. */
  readonly [extra: string]: unknown
}

/** The ephemeral counterpart of an event type, or of a union of them. */
export type EphemeralOf<Event> = Event extends {
  readonly type: infer Type extends string
  readonly data: infer Data
}
  ? EphemeralEvent<Type, Data>
  : never

/** An event envelope without `id`. It consumes no ID and never moves a cursor. */
interface ControlEnvelope<Type extends string, Data> {
  readonly id?: undefined
  readonly v: 1
  readonly type: Type
  readonly data: Data
}

/** The backlog of one subscriber, in events and, if bytes are capped, in bytes. */
export interface BacklogFigures {
  readonly queueSize: number
  readonly maxQueued: number
  readonly queuedBytes?: number
  readonly maxQueuedBytes?: number
}

/** The backlog reached 75% of a queue limit. The stream continues. */
export type SlowClientWarning = ControlEnvelope<
  'slow_client_warning',
  BacklogFigures & { readonly lastEventId: number }
>

/**
 * The subscriber's queue overflowed. This is the last frame; resume from `droppedAfter` to continue without a gap. The
 * backlog counts exclude the event that did not fit.
 */
export type ClientEvicted = ControlEnvelope<
  'client_evicted',
  BacklogFigures & {
    readonly reason: 'queue_overflow' | 'queue_bytes_overflow'
    readonly droppedAfter: number
  }
>

/** Why the events after a cursor cannot be replayed. */
export type ResyncReason =
  'ring_evicted' | 'epoch_reset' | 'invalid_cursor' | 'not_serialisable' | 'gate_overflow' | 'too_large'

/** Some events after the cursor are no longer available, so the client must reload its state. The stream continues. */
export type StateResyncRequired = ControlEnvelope<
  'state_resync_required',
  {
    /** A `snapshot` frame follows. The client keeps its cursor until that frame arrives. */
    readonly snapshot?: true
    readonly reason: ResyncReason
    readonly lastDeliveredId?: number
    readonly earliestAvailableId: number
    readonly epoch: string
    /** `'epoch_mismatch'` if the cursor belongs to another epoch. */
    readonly detail?: string
  }
>

/** Marks the end of every replay, even an empty one. Counts only events that passed the filter. */
export type ReplayComplete = ControlEnvelope<
  'replay_complete',
  { readonly replayedCount: number; readonly lastReplayedEventId?: number }
>

/**
 * A state snapshot sent by an adapter. `data` replaces the client's state, and later events follow. This is the only
 * control frame sent with an SSE ID: that of the last event in the state. The client's cursor moves to it, even
 * backward.
 */
export type SnapshotFrame = ControlEnvelope<'snapshot', unknown>

/** The last frame of a stream that an adapter ended early, with the reason. */
export type StreamError = ControlEnvelope<'stream_error', { readonly error: string; readonly code: string }>

/** The last frame from an adapter when the bus has ended and the client has received every event. */
export type StreamEnded = ControlEnvelope<'stream_ended', Record<string, never>>

/**
 * A frame that describes the subscriber's own stream, such as a gap or the end of a replay. It has no `id`; narrow it
 * by `type`.
 */
export type ControlFrame =
  | SlowClientWarning
  | ClientEvicted
  | StateResyncRequired
  | ReplayComplete
  | SnapshotFrame
  | StreamError
  | StreamEnded

/** Event types that cannot be published: the control frame types and the SSE cursor block's event name. */
export type ReservedType = ControlFrame['type'] | 'cursor'

/** Constraint for an event map, declared as an interface or a type. Reserved event types are compile errors. */
export type EventMap<Events> = {
  [Type in keyof Events]: Type extends ReservedType ? never : unknown
}

/** The default event map: any type, any data. */
// biome-ignore lint/suspicious/noExplicitAny: `unknown` here would force a cast on each reader of an untyped bus.
export type AnyEvents = Record<string, any>

/** The union of a bus's events. */
export type EventOf<Events = AnyEvents> = string extends keyof Events
  ? BusEvent
  : { [Type in keyof Events & string]: BusEvent<Type, Events[Type]> }[keyof Events & string]

/** An event or a control frame, as a subscriber reads it; narrows by `type`. */
export type Frame<Events = AnyEvents> = EventOf<Events> | ControlFrame

// biome-ignore lint/suspicious/noExplicitAny: with `unknown`, no interface or class would be assignable.
type AnyProperties = Record<string, any>

interface PublishEnvelope<Type extends string> extends AnyProperties {
  type: Type
  originatorClientId?: string | undefined
  system?: string | undefined
  path?: string | undefined
  _meta?: AnyProperties | undefined
}

type PublishData<Data> = undefined extends Data
  ? { data?: Data | undefined }
  : // biome-ignore lint/suspicious/noConfusingVoidType: `void` is how an event map says "no data".
    void extends Data
    ? { data?: Data }
    : { data: Data }

/** The input of `publish`; `data` may be omitted if the event map says `void` or `undefined`. */
export type PublishInput<Events = AnyEvents> = string extends keyof Events
  ? PublishEnvelope<string> & { data?: unknown }
  : {
      [Type in keyof Events & string]: PublishEnvelope<Type> & PublishData<Events[Type]>
    }[keyof Events & string]

/**
 * Tests whether a frame is a control frame, such as `state_resync_required`, and not an event: it has no ID and one of
 * the control types.
 *
 * @example
 * ```ts
 * import { isControlFrame } from 'resumable-bus'
 *
 * for await (const frame of bus.subscribe({ lastEventId: 0, onEvicted: 'resume' })) {
 *   if (!isControlFrame(frame)) console.log(frame.id, frame.data)
 *   else if (frame.type === 'state_resync_required') console.log('events were lost')
 * }
 * ```
 */
export function isControlFrame(frame: {
  readonly id?: unknown
  readonly type: string
}): frame is ControlFrame {
  return frame.id === undefined && CONTROL_TYPES.has(frame.type)
}

/** True for the names that `publish` refuses. */
export function isReservedType(type: string): type is ReservedType {
  return type === 'cursor' || CONTROL_TYPES.has(type)
}

/** One control frame, frozen like the events beside it. */
export function controlFrame<Type extends ControlFrame['type']>(
  type: Type,
  data: Extract<ControlFrame, { type: Type }>['data'],
): Extract<ControlFrame, { type: Type }> {
  const frame: unknown = Object.freeze({ v: EVENT_SCHEMA_VERSION, type, data })
  return frame as Extract<ControlFrame, { type: Type }>
}
