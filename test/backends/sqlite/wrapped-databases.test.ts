import { expect, it, onTestFinished } from 'vitest'
import { createSqliteBus } from '../../../src/backends/sqlite/index.ts'
import { TestDatabase } from '../../support/sqlite/database.ts'
import { BINDING_WRAPPERS } from '../../support/wrappers.ts'

it.each(BINDING_WRAPPERS)('a database behind a Proxy that %s stores events', (_, wrap) => {
  const file = new TestDatabase(':memory:')
  onTestFinished(() => file.close())
  const database = wrap(file.database)
  for (const id of [1, 2]) {
    const bus = createSqliteBus({ database, key: 'room' })
    expect(bus.publish({ type: 'said' })).toMatchObject({ id })
    bus.close()
  }
})
