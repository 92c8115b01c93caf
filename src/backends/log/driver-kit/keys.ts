import { checkName } from '../../../util/check.ts'
import { createError } from '../../../util/errors.ts'

/**
 * Returns a name with its prefix. `checkLimits` throws if the backend cannot store that. Keys often come from users, so every
 * error gets `code: 'invalid_key'`, which tells a bad key from the caller's own mistakes.
 */
export function checkPrefixedKey(
  option: string,
  name: string,
  prefix: string,
  checkLimits: (key: string) => void,
): string {
  try {
    const key = checkName('prefix', prefix + checkName(option, name))
    checkLimits(key)
    return key
  } catch (error) {
    const type = error instanceof RangeError ? RangeError : TypeError
    throw createError('invalid_key', (error as Error).message, { type })
  }
}
