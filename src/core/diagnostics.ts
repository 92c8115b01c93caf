import type { ClientEvicted, SlowClientWarning, StateResyncRequired } from './event.ts'

/** Why `publish` refused an input. */
export type RejectionReason =
  /** No object, or a getter threw. */
  | 'invalid_input'
  /** Not a non-empty string, or with CR, LF or NUL. */
  | 'invalid_type'
  | 'reserved_type'
  /** With a byte cap or a backend: it has no JSON, or is nested more than 512 levels deep. */
  | 'not_serialisable'
  /** The next id would be past `Number.MAX_SAFE_INTEGER`. */
  | 'ids_exhausted'
  /** It exceeds `maxEventBytes` on a shared log, or 64 KiB as an ephemeral event. */
  | 'too_large'
  /** The SQLite file does not take it, or the backend refuses ephemeral events. `error` says why. */
  | 'not_stored'

/** A control frame sent to a subscriber, with the subscriber's `label` if set. */
interface FrameDiagnostic<Type extends string, Data> {
  readonly type: Type
  readonly data: Data
  readonly label?: string
}

/** Something that happened on a bus, for logs and metrics. `onDiagnostic` gets it after the fan-out that caused it. */
export type Diagnostic =
  | FrameDiagnostic<'slow_client_warning', SlowClientWarning['data']>
  | FrameDiagnostic<'client_evicted', ClientEvicted['data']>
  | FrameDiagnostic<'state_resync_required', StateResyncRequired['data']>
  | {
      readonly type: 'event_rejected'
      readonly reason: RejectionReason
      readonly eventType?: string
      /** Only with the reason `not_stored`. */
      readonly error?: unknown
    }
  | { readonly type: 'subscriber_rejected'; readonly limit: number }
  /** Clipped and without control characters. */
  | { readonly type: 'invalid_last_event_id'; readonly value: string }
  | { readonly type: 'event_not_serialisable'; readonly id: number; readonly eventType: string }
  /** A filter, or a formatter given to an adapter, threw. */
  | { readonly type: 'callback_error'; readonly error: unknown }

/** Diagnostics about the storage backend. */
export type BackendDiagnostic =
  /**
   * The backend cannot be reached, or does not take events that were published. Reported once for an outage, however many
   * events it costs. What needs no backend goes on.
   */
  | { readonly type: 'backend_unavailable'; readonly error: unknown }
  /** It takes events again. */
  | { readonly type: 'backend_available' }

/** Taken from a method, because the type of a method accepts callbacks that were written for an `EventBus`. */
export type BackendDiagnosticCallback = { call(diagnostic: Diagnostic | BackendDiagnostic): void }['call']

export interface SubscriberStats {
  readonly queued: number
  readonly queuedBytes: number
  readonly maxQueued: number
  readonly lastDeliveredId: number
  readonly replaying: boolean
  /** As given to `subscribe`; omitted if there is none. */
  readonly label?: string
}

/** A snapshot; counters run from the bus's construction. */
export interface BusStats {
  readonly published: number
  /** Inputs that `publish` refused on an open bus. */
  readonly rejected: number
  readonly evicted: number
  readonly warned: number
  readonly resyncs: number
  readonly lastEventId: number
  readonly earliestAvailableId: number
  readonly ringEvents: number
  /** UTF-8 bytes of JSON; 0 unless the bus or its registry has a byte limit. */
  readonly ringBytes: number
  readonly subscribers: readonly SubscriberStats[]
}
