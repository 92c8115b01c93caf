/* What types become when their values pass through `JSON.stringify` and `JSON.parse`. */

import type { EventOf } from './event.ts'

// biome-ignore lint/suspicious/noConfusingVoidType: `void` is how an event map says "no data".
type Omitted = undefined | void | symbol | ((...args: never[]) => unknown)

/** Objects whose contents are not properties. */
type Opaque = ReadonlyMap<unknown, unknown> | ReadonlySet<unknown> | RegExp | ArrayBuffer

/** Matching this first leaves plain data as it was declared, and ends the recursion for recursive types. */
type JsonValue =
  string | number | boolean | null | readonly JsonValue[] | { readonly [key: string]: JsonValue }

type JsonView<Value> = unknown extends Value
  ? Value
  : Value extends JsonValue | undefined
    ? Value
    : Value extends { toJSON(): infer Json }
      ? JsonView<Json>
      : Value extends Omitted
        ? undefined
        : Value extends bigint
          ? never
          : Value extends Opaque
            ? Record<string, never>
            : Value extends ArrayBufferView
              ? Record<string, number>
              : Value extends readonly unknown[]
                ? ArrayView<Value>
                : ObjectView<Value>

/** A plain array is written as one, because TypeScript defers that, whereas it would map a recursive one without end. */
type ArrayView<Items extends readonly unknown[]> = Items[number][] extends Items
  ? ItemView<Items[number]>[]
  : { [Index in keyof Items]: ItemView<Items[Index]> }

type ItemView<Item> = Item extends Omitted ? null : JsonView<Item>

type ObjectView<Value> = {
  [Key in keyof Value as Key extends symbol ? never : Key]: JsonView<Value[Key]>
}

/**
 * An event map as a page sees it, after JSON: a `Date` is a string, a `Map` or `Set` is an empty object, and a function is
 * undefined. `watchBus` and typed channels apply it themselves.
 *
 * @example
 * ```ts
 * import type { JsonEvents } from 'resumable-bus'
 * import { connectBus } from 'resumable-bus/client'
 *
 * type Events = { said: { text: string; at: Date } }
 *
 * for await (const frame of connectBus<JsonEvents<Events>>('/events')) {
 *   if (frame.type === 'said') console.log(new Date(frame.data.at))
 * }
 * ```
 */
export type JsonEvents<Events> = { [Type in keyof Events]: JsonView<Events[Type]> }

/** The union of the events of a map, or of several, after JSON. */
export type JsonEventOf<Events> = Events extends unknown ? EventOf<JsonEvents<Events>> : never
