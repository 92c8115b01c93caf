import { createLogBus } from '../../src/backends/log/index.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { openNode } from '../support/log/shared-bus.ts'
import { describeBursts, type Start } from './bursts.ts'
import { describeStateBursts } from './state-bursts.ts'

const start: Start = async () => {
  const server = new MemoryServer()
  return (options) => openNode((all) => createLogBus(server.log(), all), options)
}

describeBursts('a log in memory', start)
describeStateBursts('a log in memory', start)
