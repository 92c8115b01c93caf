import { expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { Watched } from '../../support/garbage.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode } from '../../support/log/shared-bus.ts'

test.each(['down', 'silent'])(
  'nothing remains of readers that leave while the backend is %s',
  async (fault) => {
    const server = new MemoryServer()
    const log = server.log()
    const sync = vi.fn(log.sync)
    const { bus } = await openNode((options) => createLogBus({ ...log, sync }, options))
    const reply = new Promise<never>(() => {})
    if (fault === 'down') server.kill()
    else sync.mockReturnValue(reply)
    const watched = new Watched()
    const visit = async () => {
      const request = watched.payload()
      const subscription = bus.subscribe({ lastEventId: 0, filter: () => request !== undefined })
      const read = subscription.next()
      await new Promise(setImmediate)
      await subscription.return()
      await read
    }
    for (let n = 0; n < 20; n++) await visit()
    expect(await watched.alive()).toEqual([])
  },
)
