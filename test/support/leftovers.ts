/** The check that an action leaves nothing behind while its owner, such as a bus, a route or a client, lives on. */

import { queryObjects } from 'node:v8'
import { expect, vi } from 'vitest'
import { passWithTurns } from './clock.ts'
import { collect } from './garbage.ts'

const WARM_UPS = 5
const REPEATS = 40
const ATTEMPTS = 3

export interface Leftovers {
  /** Lets time pass. Default: a second on the fake clock, which is shorter than any timer that an action must cancel. */
  settle?(): unknown
  /** Further figures that must return to what they were. */
  counts?(): object | Promise<object>
}

/**
 * Repeats `act`, and compares the fake timers and all objects of the process with those before. That finds a listener, subscription,
 * frame or entry wherever it is kept. The file must therefore be a `*.clock.test.ts`, and `act` must record nothing, as a mock,
 * `expect.poll` or `onTestFinished` would. Each call takes two heap snapshots, so give one action several things to do.
 */
export async function expectNoLeftovers(
  act: (round: number) => unknown,
  { settle = () => passWithTurns(1000), counts = () => ({}) }: Leftovers = {},
): Promise<void> {
  let round = 0
  async function countAfter(rounds: number) {
    for (const last = round + rounds; round < last;) await act(++round)
    await settle()
    // Finalizers and abort signals let go in several steps.
    await collect()
    const timers = vi.isFakeTimers() ? vi.getTimerCount() : undefined
    return { figures: { timers, ...(await counts()) }, objects: queryObjects(Object, { format: 'count' }) }
  }
  let before = await countAfter(WARM_UPS)
  const growths: number[] = []
  // A cache of Node's or a late finalizer can inflate one count, but a leak inflates each.
  while (growths.length < ATTEMPTS) {
    const after = await countAfter(REPEATS)
    expect(after.figures).toEqual(before.figures)
    if (after.objects - before.objects < REPEATS / 2) return
    growths.push((after.objects - before.objects) / REPEATS)
    before = after
  }
  expect.fail(`each action has left objects behind: ${growths.join(', then ')}`)
}
