import { hooksOf } from '../core/bus-hooks.ts'
import type { BusLike } from '../index.ts'

/** Calls a user's callback. What it throws or rejects with is reported: once the head was sent, nobody would catch it. */
export function callUser<T>(bus: BusLike, callback: ((value: T) => void) | undefined, value: T): void {
  const report = (error: unknown) => hooksOf(bus).report({ type: 'callback_error', error })
  try {
    const result: unknown = callback?.(value)
    if (result instanceof Promise) result.catch(report)
  } catch (error) {
    report(error)
  }
}
