import { describe } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { openNode } from '../support/log/shared-bus.ts'
import { storedHandlers } from './stored-handlers.ts'

describe('on a log in memory', () => {
  storedHandlers(async () => {
    const server = new MemoryServer()
    return {
      open: async (options) => (await openNode((all) => createLogBus(server.log(), all), options)).bus,
      countStored: async () => server.stored?.entries.length ?? 0,
    }
  })
})
