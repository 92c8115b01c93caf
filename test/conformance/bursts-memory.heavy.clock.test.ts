import { createLogBus } from '../../src/backends/log/index.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { openNode } from '../support/log/shared-bus.ts'
import { describeBursts } from './bursts.ts'

describeBursts('a log in memory', async () => {
  const server = new MemoryServer()
  return (options) => openNode((all) => createLogBus(server.log(), all), options)
})
