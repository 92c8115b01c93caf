export interface PublishOptions {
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
  (PublishOptions & object) | Primitive | (unknown extends Ignored ? Ignored : never)

type Primitive = number | string | boolean | bigint | symbol | null
