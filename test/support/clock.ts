import { vi } from 'vitest'

/** Runs every fake timer that is due within so many milliseconds, and the microtasks that follow from it. */
export async function pass(ms: number): Promise<void> {
  await vi.advanceTimersByTimeAsync(ms)
}

async function turns(): Promise<void> {
  for (let n = 0; n < 6; n++) await new Promise(setImmediate)
}

/** Like `pass`, but also runs what waits for a turn of the event loop, before and after. Needs the real `setImmediate`. */
export async function passWithTurns(ms: number): Promise<void> {
  await turns()
  await pass(ms)
  await turns()
}

/** Moves a fake clock as a blocking call does: the timers that fall due meanwhile fire late, at its end. Needs fake `Date` and `performance`. */
export function block(ms: number): void {
  ;(setTimeout as unknown as { clock: { jump(ms: number): void } }).clock.jump(ms)
}
