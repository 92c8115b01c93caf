import type { ClientEvicted, SlowClientWarning, StateResyncRequired } from './event.ts'
import type { SchemaIssue } from './schemas.ts'

/** Why `publish` rejected an input: the `reason` of an `event_rejected` diagnostic. */
export type RejectionReason =
  /** The input is not an object, one of its getters threw, its schema does not accept its data, or its `idempotencyKey` is invalid. */
  | 'invalid_input'
  /** The type is not a non-empty string, contains CR, LF or NUL, or is not listed in `schemas`. */
  | 'invalid_type'
  /** The type is `cursor` or that of a control frame. */
  | 'reserved_type'
  /** With a byte limit or a backend: the event is not JSON-serializable, or is nested more than 512 levels deep. */
  | 'not_serialisable'
  /** The next ID would exceed `Number.MAX_SAFE_INTEGER`. */
  | 'ids_exhausted'
  /** It exceeds `maxEventBytes` on a shared log, or 64 KiB as an ephemeral event. */
  | 'too_large'
  /** The bus is read-only, or the backend rejects ephemeral events or keys. `error` has the cause. */
  | 'not_stored'

/** A control frame sent to a subscriber, with the subscriber's `label` if set. */
interface FrameDiagnostic<Type extends string, Data> {
  readonly type: Type
  readonly data: Data
  readonly label?: string
}

/**
 * A problem on a bus, for logs and metrics; narrow it by `type`. `onDiagnostic` receives it after the delivery that
 * caused it.
 */
export type Diagnostic =
  | FrameDiagnostic<'slow_client_warning', SlowClientWarning['data']>
  | FrameDiagnostic<'client_evicted', ClientEvicted['data']>
  | FrameDiagnostic<'state_resync_required', StateResyncRequired['data']>
  | {
      readonly type: 'event_rejected'
      readonly reason: RejectionReason
      readonly eventType?: string
      /** Only with the reason `not_stored`, and for an invalid `idempotencyKey`. */
      readonly error?: unknown
      /** Only if `schemas` rejected the event: the first 100 issues. */
      readonly issues?: readonly SchemaIssue[]
    }
  | { readonly type: 'subscriber_rejected'; readonly limit: number }
  /** A client sent a malformed cursor. `value` is truncated and has no control characters, so it is safe to log. */
  | { readonly type: 'invalid_last_event_id'; readonly value: string }
  | { readonly type: 'event_not_serialisable'; readonly id: number; readonly eventType: string }
  /** A callback of yours threw or rejected, or a backend or projection has an error or a warning. */
  | { readonly type: 'callback_error'; readonly error: unknown }

/** Diagnostics about the storage backend. */
export type BackendDiagnostic =
  /**
   * The backend is unreachable or does not store published events. Reported once per outage, however many events it
   * affects. Operations that need no backend continue to work.
   */
  | { readonly type: 'backend_unavailable'; readonly error: unknown }
  /** The backend stores events again. */
  | { readonly type: 'backend_available' }

/** The `onDiagnostic` of a persistent bus. It is declared as a method so that it also accepts a callback written for an `EventBus`. */
export type BackendDiagnosticCallback = { call(diagnostic: Diagnostic | BackendDiagnostic): void }['call']

/** The backlog of one subscriber, as listed by the bus's `stats()`. */
export interface SubscriberStats {
  /** Unread live events. */
  readonly queued: number
  /** The size of the unread live events, in UTF-8 bytes of JSON. It is 0 unless the bus has a byte limit. */
  readonly queuedBytes: number
  /** The value of `queued` at which the next event overflows the queue. */
  readonly maxQueued: number
  /** The ID of the last event that the subscriber has read, or its starting cursor. */
  readonly lastDeliveredId: number
  /** Whether the subscriber is still reading a replay. */
  readonly replaying: boolean
  /** As given to `subscribe`; omitted if there is none. */
  readonly label?: string
}

/**
 * The result of a bus's `stats()`. Counters start at 0 when the bus is created, and never decrease. Every bus of this package has the
 * optional fields too.
 */
export interface BusStats {
  /** New events that `publish` accepted. */
  readonly published: number
  /** Delivered events that came from another bus with the same `key`, from SQL or from `publishIn`. */
  readonly received?: number
  /** Subscriptions, streams and channels refused at `maxSubscribers`. */
  readonly refused?: number
  /**
   * Whether the backend was last known to be reachable and storing events. Always true in memory.
   *
   * On a shared log, call `catchUp()` to test the connection.
   */
  readonly backendAvailable?: boolean
  /** Inputs refused before the bus ended. */
  readonly rejected: number
  /** Subscribers ended with `client_evicted`. */
  readonly evicted: number
  /** `slow_client_warning` frames sent. */
  readonly warned: number
  /** `state_resync_required` frames sent for `ring_evicted` or `epoch_reset`. */
  readonly resyncs: number
  /** The ID of the newest event. */
  readonly lastEventId: number
  /** The oldest retained ID, or the next ID if nothing is retained. */
  readonly earliestAvailableId: number
  /** Events retained for replay. */
  readonly ringEvents: number
  /**
   * Bytes of JSON of the retained events; 0 unless the bus or its registry has a byte limit. A persistent bus may count only those
   * in memory.
   */
  readonly ringBytes: number
  /** One entry per open subscription. */
  readonly subscribers: readonly SubscriberStats[]
}
