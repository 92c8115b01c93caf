import type { CodedError } from '../../util/errors.ts'

/**
 * Thrown by `subscribe` when `maxSubscribers` is reached. Check `code` instead of using `instanceof`, because the ESM
 * and CommonJS builds have separate classes.
 */
export class SubscriberLimitExceededError extends Error implements CodedError {
  /** Identifies this error in every build of the package. */
  readonly code = 'subscriber_limit_exceeded'
  /** The bus's `maxSubscribers`. */
  readonly limit: number

  constructor(limit: number) {
    super(`maxSubscribers reached: ${limit} are subscribed`)
    this.name = 'SubscriberLimitExceededError'
    this.limit = limit
  }
}
