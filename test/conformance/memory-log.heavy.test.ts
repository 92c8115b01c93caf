import { createLogBus, type LogBus, type LogBusOptions } from '../../src/backends/log/index.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { openNode } from '../support/log/shared-bus.ts'
import { describeSharedLog } from './shared-log-suite.ts'
import { describeBus } from './suite.ts'

const busOn = (server: MemoryServer, options: LogBusOptions) => createLogBus(server.log(), options)

for (const hint of ['entries', 'change'] as const) {
  describeBus(`a bus on a log in memory, with hints of ${hint}`, {
    supports: ['ring figures', 'several nodes', 'storage'],
    async open(options) {
      const server = new MemoryServer({ hint: () => hint })
      const buses: LogBus[] = []
      const another = async () => {
        const bus = await busOn(server, options)
        buses.push(bus)
        return bus
      }
      const close = async () => void (await Promise.all(buses.map((bus) => bus.close({ drain: false }))))
      return {
        bus: await another(),
        another,
        close,
        overwriteState: (name, json, lastEventId) =>
          server.stored?.states.set(name, { json, lastEventId, epoch: server.stored.epoch }),
      }
    },
  })
}

describeSharedLog('a log in memory', async () => {
  const server = new MemoryServer()
  return {
    node: (options) => openNode((all) => busOn(server, all), options),
    nodeWithoutNotifications(options) {
      const { watch, ...unwatched } = server.log()
      return openNode((all) => createLogBus(unwatched, all), options)
    },
    kill: async () => server.kill(),
    up: async () => server.up(),
    backup() {
      const copy = structuredClone(server.stored)
      return () => {
        server.stored = structuredClone(copy)
      }
    },
  }
})
