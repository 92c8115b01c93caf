import { readFileSync } from 'node:fs'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Program } from '../../support/programs.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { failing, TestDatabase } from '../../support/sqlite/database.ts'

async function fileAfter(ending: string): Promise<TestFile> {
  const file = TestFile.forTest()
  const program = await Program.start('backends/sqlite/programs/exiting.ts', file.path, ending)
  expect(await program.over).toBe(3)
  return file
}

test.each([
  'exits',
  'throws',
  'exits with a batch in flight',
  'exits after a retry of each event',
  'publishes in its exit listener',
  'closes its database in an earlier listener',
])('a process that %s has stored each event once', async (ending) => {
  expect((await fileAfter(ending)).open().lastEventId).toBe(100)
})

test('a process that exits after end() has stored its events and the end', async () => {
  expect((await fileAfter('ends')).open()).toMatchObject({ lastEventId: 100, ended: true })
})

test('a process that exits leaves no ephemeral event behind', async () => {
  const file = await fileAfter('exits after an ephemeral event')
  expect(readFileSync(`${file.path}-bell`, 'utf8')).not.toContain('secret')
})

test('a process that exits in its own transaction commits nothing of it', async () => {
  const file = await fileAfter('exits in its own transaction')
  const connection = new TestDatabase(file.path)
  const { database } = connection
  onTestFinished(() => connection.close())
  expect(database.prepare('SELECT id FROM orders').all()).toEqual([])
  expect(file.open({ database }).lastEventId).toBe(0)
  await file.close()
})

test('the open files of all copies of the package share one listener, which goes with the last', async () => {
  const before = process.listenerCount('exit')
  const files = [TestFile.forTest(), TestFile.forTest()] as const
  files[0].open()
  const withOne = process.listenerCount('exit')
  vi.resetModules()
  const copy = await import('../../../src/backends/sqlite/index.ts')
  const bus = copy.createSqliteBus({ ...files[1].source, key: 'bus' })
  onTestFinished(() => bus.close())
  expect([withOne, process.listenerCount('exit')]).toEqual([before + 1, before + 1])
  await bus.close()
  await files[0].close()
  expect(process.listenerCount('exit')).toBe(before)
})

test('an exit prints the events that it cannot store', async () => {
  const file = TestFile.forTest()
  const connection = new TestDatabase(file.path)
  const { disk, database } = failing(connection)
  const [print, listeners] = [
    vi.spyOn(console, 'error').mockImplementation(() => {}),
    process.listeners('exit'),
  ]
  onTestFinished(() => print.mockRestore())
  void publishNotes(file.open({ database }), 1, 3)
  disk.isFull = true
  for (const listener of process.listeners('exit')) if (!listeners.includes(listener)) listener(0)
  expect(`${print.mock.calls}`).toContain('lost 3 pending write(s)')
  disk.isFull = false
  await file.close()
  connection.close()
})

test("Deno's unload stores pending events, and its listener goes with the last file", async () => {
  const listeners = new Set<() => void>()
  vi.stubGlobal('Deno', {})
  vi.stubGlobal(
    'addEventListener',
    (type: string, run: () => void) => type === 'unload' && listeners.add(run),
  )
  vi.stubGlobal('removeEventListener', (_: string, run: () => void) => listeners.delete(run))
  onTestFinished(() => void vi.unstubAllGlobals())
  const file = TestFile.forTest()
  void publishNotes(file.open(), 1, 3)
  for (const listener of listeners) listener()
  expect(file.notes()).toEqual([1, 2, 3])
  await file.close()
  expect(listeners.size).toBe(0)
})
