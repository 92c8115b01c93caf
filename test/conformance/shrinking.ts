/* The notice for a bus without a `ringSize` that opens a long log. A process prints it once, so its tests need isolated files. */

import { expect, onTestFinished, vi } from 'vitest'
import type { BusLike } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'

/** Must import its backend when it is called, since each test resets the modules. */
type Open = (options: { key: string; ringSize?: number; readOnly?: boolean }) => Promise<BusLike>

export async function expectShrinkNotice(open: Open, { supportsReadOnly = true } = {}): Promise<void> {
  vi.resetModules()
  const print = vi.spyOn(console, 'error').mockImplementation(() => {})
  onTestFinished(() => print.mockRestore())
  const notices = () => print.mock.calls.flat().filter((line) => `${line}`.includes('ringSize'))
  async function use(options: Parameters<Open>[0], count = 0): Promise<void> {
    const bus = await open(options)
    await Promise.all(range(1, count).map((data) => bus.publish({ type: 'tick', data })))
    await bus.close()
  }

  await use({ key: 'default' }, 12_001)
  await use({ key: 'default' })
  for (const key of ['orders', 'second']) await use({ key, ringSize: 20_000 }, 12_001)
  await use({ key: 'orders', ringSize: 20_000 })
  if (supportsReadOnly) await use({ key: 'orders', readOnly: true })
  expect(notices()).toEqual([])

  await use({ key: 'orders' })
  // Other repeated messages are printed again after a minute.
  const { now } = performance
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now.call(performance) + 61_000)
  await use({ key: 'second' }).finally(() => clock.mockRestore())
  expect(notices()).toEqual([expect.stringMatching(/deletes.*key "orders", 12001 events/)])
  expect(notices()[0].includes('readOnly')).toBe(supportsReadOnly)
}
