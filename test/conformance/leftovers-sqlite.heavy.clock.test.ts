import { it } from 'vitest'
import { createSqliteBus } from '../../src/backends/sqlite/index.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { expectRoomsLeaveNothing } from './leftovers.ts'

it('a process with an open bus on SQLite keeps nothing of the buses that have closed', async () => {
  const { source } = TestFile.forTest()
  await expectRoomsLeaveNothing(async (options) => createSqliteBus({ ...source, ...options }))
})
