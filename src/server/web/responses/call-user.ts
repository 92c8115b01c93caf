import { hubOf } from '../../../bus-internals/hub-of.ts'
import type { BusLike } from '../../../core/api/bus-like.ts'
import { callSafely } from '../../../util/call-safely.ts'

/** Calls a user's callback. What it throws or rejects with is reported: once the head was sent, nobody would catch it. */
export function callUser<T>(bus: BusLike, callback: ((value: T) => void) | undefined, value: T): void {
  callSafely(
    () => callback?.(value),
    (error) => hubOf(bus).report({ type: 'callback_error', error }),
  )
}
