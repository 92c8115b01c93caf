/** Seeded faults for a `MemoryServer`, on a fake clock. */

import * as fc from 'fast-check'
import { vi } from 'vitest'
import type { LogFaults } from '../log/memory-log.ts'

const mostly = <T>(usual: T, weight: number, ...others: T[]) =>
  fc.oneof({ weight, arbitrary: fc.constant(usual) }, { weight: 1, arbitrary: fc.constantFrom(...others) })

/** Each list is used up in order. After its end, nothing goes wrong any more. */
export const networkPlans = fc.record({
  fates: fc.array(mostly<string>('delivered', 2, 'request lost', 'reply lost', 'late', 'twice', 'denied'), {
    maxLength: 150,
    size: 'max',
  }),
  hints: fc.array(fc.constantFrom('entries', 'change', 'twice', 'nothing'), { maxLength: 60, size: 'max' }),
  delays: fc.array(mostly(1, 2, 2, 5, 40, 300), { maxLength: 300, size: 'max' }),
  lateDelays: fc.array(fc.constantFrom(1, 50, 150, 600, 2500), { minLength: 1 }),
})

type NetworkPlan = typeof networkPlans extends fc.Arbitrary<infer Plan> ? Plan : never

export function unreliableNetwork(plan: NetworkPlan) {
  const used = { fates: 0, hints: 0, delays: 0, lateDelays: 0 }
  const network = {
    isHealthy: true,
    request: () => (!network.isHealthy && plan.fates[used.fates++]) || 'delivered',
    hint: () => (!network.isHealthy && plan.hints[used.hints++]) || 'entries',
    delay(isLate?: boolean) {
      const ms = isLate
        ? plan.lateDelays[used.lateDelays++ % plan.lateDelays.length]
        : (!network.isHealthy && plan.delays[used.delays++]) || 1
      return new Promise((resolve) => setTimeout(resolve, ms))
    },
  }
  return network as Required<Pick<LogFaults, 'request' | 'hint' | 'delay'>> & { isHealthy: boolean }
}

/** Runs the fake clock until the promise settles. Fails after ten minutes on that clock. */
export async function runUntil<T>(promise: Promise<T>): Promise<T> {
  let isSettled = false
  const settled = promise.finally(() => (isSettled = true))
  settled.catch(() => {})
  for (let steps = 0; !isSettled; steps++) {
    if (steps === 6000) throw new Error('the promise never settled')
    await vi.advanceTimersByTimeAsync(100)
  }
  return settled
}
