import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createSqliteBus } from '../../src/backends/sqlite/index.ts'
import { useConsole } from '../support/console.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { failing, TestDatabase } from '../support/sqlite/database.ts'
import { dataOf, publishingOnceRecipes, publishOnce } from './publishing-once.ts'

useConsole()

describe('publishing once on SQLite', () => {
  publishingOnceRecipes(() => {
    const file = TestFile.forTest()
    return (key) => file.openApart({}, key)
  })

  test('on a full disk, the webhook acknowledges neither a delivery nor its retry until the event is stored', async () => {
    const connection = new TestDatabase(TestFile.forTest().path)
    const { disk, database } = failing(connection)
    const bus = createSqliteBus({ database, key: 'room' })
    onTestFinished(() => bus.close().then(() => connection.close()))
    disk.isFull = true
    for (const data of ['first', 'retry']) {
      const refused = expect(publishOnce(bus, 'a', data)).rejects.toMatchObject({
        code: 'backend_unavailable',
      })
      await vi.advanceTimersByTimeAsync(15_000)
      await refused
    }
    disk.isFull = false
    await vi.advanceTimersByTimeAsync(10_000)
    for (const data of ['stored', 'duplicate']) await publishOnce(bus, 'a', data)
    expect(await dataOf(bus)).toEqual(['stored'])
  })
})
