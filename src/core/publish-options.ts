import { checkName } from '../util/check.ts'
import { outOfRange } from '../util/errors.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../util/misspelled-options.ts'
import { printUnhandled } from '../util/print-unhandled.ts'
import { type Rejection, rejection } from './draft.ts'
import { utf8Length } from './encoding-cache.ts'

interface PublishOptions {
  /**
   * Makes a retry safe. If a retained event of this bus has the same key, `publish` stores and delivers nothing, and returns that
   * event, even if its data differs. The key lasts as long as its event is retained, and never reaches subscribers.
   *
   * A non-empty string of at most 256 bytes in UTF-8. Anything else but `undefined` rejects the event as `invalid_input`.
   */
  idempotencyKey?: string | undefined
}

/**
 * The second argument of `publish`: `{ idempotencyKey }`. Anything else is ignored, so that `publish` can be the callback of `map`,
 * `forEach` or an emitter.
 */
export type PublishArgument<Ignored = never> =
  | (PublishOptions & object)
  | Primitive
  | (unknown extends Ignored ? Ignored : never)

type Primitive = number | string | boolean | bigint | symbol | null

const PUBLISH_OPTIONS: OptionNames<PublishOptions> = { idempotencyKey: true }
const MAX_KEY_BYTES = 256

/** Returns undefined if there is no key. Never throws. */
export function idempotencyKeyOf(options: unknown, input: unknown): string | Rejection | undefined {
  // `Set.prototype.forEach` passes each value twice.
  if (options === undefined || options === input) return undefined
  if (typeof options === 'string') {
    printUnhandled(
      typeof input === 'string'
        ? 'publish takes one object. Did you mean { type, data }?'
        : 'publish ignores a string. Did you mean { idempotencyKey }?',
    )
  }
  try {
    warnOfMisspelledOptions(options, PUBLISH_OPTIONS)
    const key = (options as PublishOptions | null)?.idempotencyKey
    if (key === undefined) return undefined
    const { length } = checkName('idempotencyKey', key)
    // A character takes at most three bytes, so most keys need no measuring.
    if (length * 3 <= MAX_KEY_BYTES || utf8Length(key) <= MAX_KEY_BYTES) return key
    throw outOfRange(`idempotencyKey must have at most ${MAX_KEY_BYTES} bytes`)
  } catch (error) {
    return { ...rejection('invalid_input'), error }
  }
}
