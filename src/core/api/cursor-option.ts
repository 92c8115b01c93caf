import { printUnhandled } from '../../util/print-unhandled.ts'

/**
 * Returns the `id` of a `Cursor` that was passed as options, or spread into them. `known` has the options of the function.
 *
 * Callers also pass records of their own, such as a user. So an `id` is never an error, and without an epoch it counts only if
 * everything else is an option.
 */
export function cursorIdIn(options: object, known: object): number | undefined {
  const { id, epoch } = options as { id?: unknown; epoch?: unknown }
  if (typeof id !== 'number' || !Number.isSafeInteger(id) || id < 0) return undefined
  const isCursor =
    typeof epoch === 'string' || Object.keys(options).every((name) => name === 'id' || name in known)
  if (isCursor) return id
  printUnhandled(
    'the option id is ignored beside unknown options. If it is a cursor, pass it as lastEventId. Otherwise, remove it',
  )
  return undefined
}
