/* How functions infer events from a bus or a channel. An event map cannot be recovered from the union in `subscribe`. */

import type { BusLike } from './bus-like.ts'
import type { JsonEventOf } from './json-view.ts'

/** The type of `'~types'`, a member of buses and channels that is never set. */
export interface EventTypes<Events> {
  /** The event map, as subscribers in this process receive it. A loose copy, so that it does not decide which buses are assignable. */
  readonly events: { [Type in keyof Events]?: readonly [Events[Type]] }
  /** The union of the events after JSON. */
  readonly json: JsonEventOf<Events>
}

/**
 * Any bus. If it has an event map, that is inferred as `Events`. TypeScript ranks an inference through a mapped type last, so options
 * that name another map still decide. An alias shared with `EventTypes` would be matched directly, and lose that rank.
 */
export type BusWithEvents<Events> =
  | BusLike
  | (BusLike & {
      readonly '~types'?: { readonly events: { [Type in keyof Events]?: readonly [Events[Type]] } }
    })

/** Any `Source`. If it has an event map, its events after JSON are inferred as `Event`. */
export type WithJsonEvent<Source, Event> =
  Source | (Source & { readonly '~types'?: { readonly json: Event } })
