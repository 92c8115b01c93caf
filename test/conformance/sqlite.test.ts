import { afterAll, describe } from 'vitest'
import { keepState } from '../support/log/states.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { SQLITE_LIBRARY } from '../support/sqlite/database.ts'
import { describeBus } from './suite.ts'

describe(`with ${SQLITE_LIBRARY}`, () => {
  const file = new TestFile()
  let logs = 0
  // Keeps the file open between the tests.
  file.open({}, 'idle')

  afterAll(() => file.remove())

  describeBus('the bus in a file', {
    supports: ['lasting replay', 'ring figures', 'storage'],
    open: async (options) => {
      const key = `bus ${++logs}`
      let bus = file.open(options, key)
      const reopen = async () => {
        bus.close()
        bus = file.open(options, key)
        return bus
      }
      return {
        bus,
        key,
        reopen,
        overwriteState: (name, json, lastEventId) =>
          keepState(bus, name, () => ({ json, lastEventId })).forget(),
        close: async () => bus.close({ drain: false }),
      }
    },
  })
})
