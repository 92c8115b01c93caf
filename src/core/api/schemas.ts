/* Validates the data of events with any library that implements Standard Schema (https://standardschema.dev), version 1. */

import { isThenable, wrongType } from '../../util/check.ts'
import { outOfRange } from '../../util/errors.ts'
import { type AnyEvents, type BusEvent, isReservedType } from './event.ts'

/** A schema of zod, Valibot, ArkType or any other library that implements Standard Schema, version 1. */
export interface StandardSchema<Input = unknown, Output = Input> {
  /** The interface that the specification defines. */
  readonly '~standard': {
    readonly version: 1
    readonly validate: (value: unknown) => Validation | Promise<Validation>
    readonly types?: { readonly input: Input; readonly output: Output } | undefined
  }
}

type Validation =
  { readonly value: unknown; readonly issues?: undefined } | { readonly issues: readonly StandardIssue[] }

interface StandardIssue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

/** One reason why `schemas` rejected an event. */
export interface SchemaIssue {
  /** The message of the schema library. It may quote the data, and is truncated to 500 characters. */
  readonly message: string
  /** The keys that lead from the event's `data` to the invalid value. Empty if the issue concerns all of it. */
  readonly path: readonly PropertyKey[]
}

/** The `schemas` option, which every bus takes. It has its own type so that the other options fit a bus with any event map. */
export interface SchemaOptions<Events = AnyEvents, Inputs = Events> {
  /**
   * A Standard Schema for each event type, such as one from zod, Valibot or ArkType. The bus infers its event map from them. Default: no validation.
   *
   * `publish`, `publishEphemeral` and `publishIn` take a schema's input, and publish its output. Invalid data, an unlisted type and an
   * asynchronous schema make an event invalid: `publishIn` rejects, and the others return undefined and report `event_rejected`,
   * with `issues`. Events that are already stored, or come from another bus or from SQL, are not validated.
   */
  schemas?: EventSchemas<Events, Inputs> | undefined
}

/** TypeScript infers `Events` from the first half, and `Inputs` from the second, which checks nothing. */
type EventSchemas<Events, Inputs> = {
  readonly [Type in keyof Events]?: StandardSchema<unknown, Events[Type]>
} & { readonly [Type in keyof Inputs]?: StandardSchema<Inputs[Type], unknown> | StandardSchema }

/**
 * The event map of a bus with these `schemas`. A page can import it as a type, without bundling the schemas.
 *
 * @example
 * ```ts
 * import type { SchemaEvents } from 'resumable-bus'
 * import { z } from 'zod'
 *
 * export const schemas = { said: z.object({ text: z.string() }) }
 * export type Events = SchemaEvents<typeof schemas> // { said: { text: string } }
 * ```
 */
export type SchemaEvents<Schemas> = {
  -readonly [Type in keyof Schemas]: Schemas[Type] extends StandardSchema<unknown, infer Output>
    ? Output
    : never
}

export type CheckedSchemas = Readonly<Record<string, StandardSchema>>

type Validated =
  | { readonly value: unknown; readonly issues?: undefined }
  | { readonly reason: 'invalid_type' | 'invalid_input'; readonly issues: readonly SchemaIssue[] }

/** A diagnostic is usually logged, and a list can have an issue for each of its items. */
const MAX_ISSUES = 100
/** A message or a key may quote data of any size. */
const MAX_TEXT_LENGTH = 500

/** Marks the input of an event that this package publishes on a user's bus. Parsed JSON cannot have this key. */
export const NEEDS_NO_SCHEMA = /* @__PURE__ */ Symbol.for('resumable-bus.needs-no-schema')

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkSchemas(schemas: object | undefined): CheckedSchemas | undefined {
  if (schemas === undefined) return undefined
  const entries = Object.entries(schemas as CheckedSchemas)
  // A `Map` has no properties, and those of an array are not meant as types.
  if (entries.length === 0 || Array.isArray(schemas))
    throw outOfRange('schemas must be an object with at least one event type')
  if ('~standard' in schemas)
    throw outOfRange('schemas must map event types to schemas, not be a schema itself')
  for (const [type, schema] of entries) {
    if (isReservedType(type)) throw outOfRange(`schemas must not have the reserved type ${type}`)
    if (typeof schema?.['~standard']?.validate !== 'function') {
      throw wrongType(`schemas.${type}`, 'a Standard Schema', schema)
    }
  }
  return schemas as CheckedSchemas
}

/** Returns the output of the type's schema, or why there is none. Never throws. */
export function validate(schemas: CheckedSchemas, { type, data }: BusEvent, input: object): Validated {
  try {
    if (Object.hasOwn(input, NEEDS_NO_SCHEMA)) return { value: data }
    if (!Object.hasOwn(schemas, type)) return refusal('invalid_type', 'schemas does not list this type')
    const result = (schemas[type] as StandardSchema)['~standard'].validate(data)
    if (isThenable(result)) {
      result.then(undefined, () => {})
      // zod also returns a promise if a transform throws.
      return refusal('invalid_input', 'the schema is asynchronous, or one of its functions threw')
    }
    if (!result.issues) return result
    return { reason: 'invalid_input', issues: Array.from(result.issues).slice(0, MAX_ISSUES).map(plainIssue) }
  } catch (error) {
    return refusal('invalid_input', `the schema threw${error instanceof Error ? `: ${error.message}` : ''}`)
  }
}

function refusal(reason: 'invalid_type' | 'invalid_input', message: string): Validated {
  return { reason, issues: [plainIssue({ message })] }
}

/** Libraries attach the whole input to their issues, which must not end up in a log. */
function plainIssue({ message, path = [] }: StandardIssue): SchemaIssue {
  const keys = Array.from(path, (segment) => (typeof segment === 'object' ? segment.key : segment))
  return {
    message: truncated(message),
    path: keys.map((key) => (typeof key === 'string' ? truncated(key) : key)),
  }
}

function truncated(text: string): string {
  return text.slice(0, MAX_TEXT_LENGTH)
}
