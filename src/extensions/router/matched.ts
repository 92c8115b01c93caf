import type { BusEvent } from '../../core/api/event.ts'

export type { EventIn } from '../../core/api/bus-like.ts'

/**
 * The events of a bus that a pattern for the type can match: one kind if the pattern is a literal in the bus's event map,
 * else all kinds.
 */
export type Matched<Event extends BusEvent, Type> = string extends Event['type']
  ? Event
  : Type extends `${string}${'*' | '('}${string}`
    ? // Not looked up in the map: its keys may be templates, and `job.**` is a `job.${string}`, but also matches `job`.
      Event
    : Type extends Event['type']
      ? OfType<Event, Type>
      : Event

/** Not `Extract`: a key of the map may be a template, so that its events have more types than the one asked for. */
type OfType<Event extends BusEvent, Type> = Event extends unknown
  ? Type extends Event['type']
    ? Event
    : never
  : never
