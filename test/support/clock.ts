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
