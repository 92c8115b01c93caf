import type { ConcurrencyLimit } from '../requests/concurrency-limit.ts'

/** In a shorter line, a request mostly gets its turn first, so a shortcut would only add load to steady traffic. */
const LONG_LINE = 16

/**
 * Calls `send` at its turn in `line`, unless `shortcut` has brought the result by then. The request keeps its place, so a shortcut that
 * fails, hangs or resolves with undefined does not delay it. A shortcut must not write, since both may run.
 */
export function runWithShortcut<T>(
  line: ConcurrencyLimit,
  send: () => Promise<T>,
  shortcut: (isWaiting: () => boolean) => Promise<T | undefined>,
): Promise<T> {
  if (line.waitingCount < LONG_LINE) return line.run(send)
  // The shortcut has no other reference to the promise, so one that hangs does not keep a large result in memory.
  let resolveEarly: ((result: T) => void) | undefined
  const result = new Promise<T>((resolve, reject) => {
    resolveEarly = resolve
    const onTurn = async (): Promise<void> => {
      if (!resolveEarly) return
      resolveEarly = undefined
      resolve(await send())
    }
    line.run(onTurn).catch(reject)
  })
  const onResult = (early: T | undefined): void => {
    if (early === undefined) return
    resolveEarly?.(early)
    resolveEarly = undefined
  }
  shortcut(() => resolveEarly !== undefined).then(onResult, () => {})
  return result
}
