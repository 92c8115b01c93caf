import { describe } from 'vitest'
import { TestFile } from '../support/sqlite/bus.ts'
import { TestDatabase } from '../support/sqlite/database.ts'
import { historyRecipes } from './history.ts'

/** Reads a copy, since the bus locks its file. */
function dump(file: TestFile): string {
  const copy = new TestDatabase(file.killed().path)
  const read = (table: string) => copy.database.prepare(`SELECT json FROM resumable_bus_${table}`).all()
  const text = JSON.stringify([read('events'), read('states')])
  copy.close()
  return text
}

describe('the history recipes on SQLite', () => {
  historyRecipes(() => {
    const file = TestFile.forTest()
    return { open: (options) => file.open(options), dump: () => dump(file) }
  })
})
