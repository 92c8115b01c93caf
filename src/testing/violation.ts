import type { CodedError } from '../util/errors.ts'

/** The `code` of a failed check. `assertReplayInvariants` throws only the first five. */
export type ViolationCode =
  | 'duplicate'
  | 'out_of_order'
  | 'silent_gap'
  | 'altered'
  | 'incomplete'
  | 'mismatch'
  | 'bad_response'
  | 'hung'
  | 'subject_threw'

export class Violation extends Error implements CodedError {
  readonly code: ViolationCode

  constructor(code: ViolationCode, message: string) {
    super(message)
    this.code = code
  }
}
