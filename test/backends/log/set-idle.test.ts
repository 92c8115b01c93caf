import { expect, test, vi } from 'vitest'
import { createLogBus, type LogBus } from '../../../src/backends/log/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode } from '../../support/log/shared-bus.ts'

const READERS: Record<string, (bus: LogBus) => () => unknown> = {
  subscriber(bus) {
    const subscription = bus.subscribe()
    return () => subscription.return()
  },
  projection(bus) {
    const projection = createProjection(bus, { initial: 0, reduce: (n) => n + 1, load: () => null })
    return () => projection.close()
  },
}

test.each(Object.entries(READERS))('a driver is told when the only %s comes and goes', async (_, join) => {
  const setIdle = vi.fn()
  const { bus } = await openNode((options) => createLogBus({ ...new MemoryServer().log(), setIdle }, options))
  const leave = join(bus)
  await bus.catchUp()
  expect(setIdle).toHaveBeenLastCalledWith(false)
  await leave()
  expect(setIdle).toHaveBeenLastCalledWith(true)
})
