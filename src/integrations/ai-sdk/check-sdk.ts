// The entry imports `ai` only as a namespace. A named import that an old release lacks would fail before this check.
import * as ai from 'ai'
import { createError } from '../../util/errors.ts'

/** AI SDK 6 ignores `onEnd`, and so would save no response. `ai` exports no version, and `isStepCount` is small and came with 7. */
export function checkSdk(): void {
  if (typeof ai.isStepCount !== 'function')
    throw createError('sdk_outdated', 'resumable-bus/ai-sdk needs version 7 or later of the package ai')
}
