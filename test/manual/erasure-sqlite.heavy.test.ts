/** The SQL of docs/production/erasure.md, as printed. */

import { existsSync, readFileSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import * as state from '../../src/extensions/state/index.ts'
import type { BusLike } from '../../src/index.ts'
import * as root from '../../src/index.ts'
import { importPrinted, printedSql } from '../support/manual/printed.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { TestDatabase } from '../support/sqlite/database.ts'

const PAGE = 'production/erasure.md'

interface Recipe {
  projectMessages(room: BusLike): state.Projection<unknown[]>
  eraseUser(room: BusLike, userId: string): Promise<void>
}

test("VACUUM removes an erased user's bytes from the files, and keeps the other user's messages", async () => {
  const { projectMessages, eraseUser } = importPrinted<Recipe>(PAGE, 'erase.ts', {
    'resumable-bus': root,
    'resumable-bus/state': state,
  })
  const file = TestFile.forTest()
  const connection = new TestDatabase(file.path)
  onTestFinished(() => connection.close())
  const { database } = connection
  database.exec('PRAGMA journal_mode = WAL; PRAGMA secure_delete = OFF')
  const isOnDisk = (text: string) =>
    [file.path, `${file.path}-wal`].some((path) => existsSync(path) && readFileSync(path).includes(text))

  const room = file.open({ database })
  await projectMessages(room).ready
  const kept = { userId: 'bob', text: 'from Bob' }
  room.publish({ type: 'said', data: kept })
  for (let n = 0; n < 50; n++)
    room.publish({ type: 'said', data: { userId: 'ann', text: 'from Ann'.repeat(500) } })
  await eraseUser(room, 'ann')
  expect(isOnDisk('from Ann')).toBe(true)

  database.exec(printedSql(PAGE, 'VACUUM'))
  expect(isOnDisk('from Ann')).toBe(false)
  await room.close()
  const messages = projectMessages(file.open({ database }))
  await messages.ready
  expect(messages.value).toEqual([kept])
  await file.close()
})
