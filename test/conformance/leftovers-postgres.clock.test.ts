import { it } from 'vitest'
import { createPostgresBus } from '../../src/backends/postgres/index.ts'
import { describeWithDatabases, poolOf } from '../support/postgres/bus.ts'
import { expectRoomsLeaveNothing } from './leftovers.ts'

describeWithDatabases('a process with an open bus on PostgreSQL', (databases) => {
  it('keeps nothing of the buses that have closed', async () => {
    // Otherwise the count would include connections that a later round has opened.
    const pool = poolOf(await databases.create(), { max: 1 })
    await expectRoomsLeaveNothing((options) => createPostgresBus({ pool, ...options }))
  })
})
