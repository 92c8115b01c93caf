import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createSqliteBus } from '../../src/backends/sqlite/index.ts'
import { useConsole } from '../support/console.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { changed, failing, TestDatabase } from '../support/sqlite/database.ts'
import { until } from '../support/until.ts'
import {
  createOutbox,
  dataOf,
  memoryDatabase,
  publishingOnceRecipes,
  publishOnce,
  relayed,
  said,
  waitingIn,
} from './publishing-once.ts'

const printed = useConsole()

describe('publishing once on SQLite', () => {
  publishingOnceRecipes(() => {
    const file = TestFile.forTest()
    return (key, options) => file.open(options, key)
  })
})

/** One life of a process. It dies at its nth write: that one and all later ones fail. */
function start(path: string, diesAt = Infinity) {
  const file = new TestDatabase(path)
  const real = file.database
  real.exec('create table if not exists messages (text)')
  let writes = 0
  let isArmed = false
  const write = <T>(run: () => T): T => {
    if (isArmed && ++writes >= diesAt) throw new Error('the process has died')
    return run()
  }
  const database = {
    ...changed(real, (statement) => ({ run: (...values) => write(() => statement.run(...values)) })),
    exec: (sql: string) => write(() => real.exec(sql)),
  }
  const bus = createSqliteBus({ database, key: 'room' })
  const commit = createOutbox(database, bus, 'room')
  isArmed = true
  return {
    bus,
    database,
    hasDied: () => writes >= diesAt,
    texts: () =>
      (real.prepare('select text from messages').all() as { text: string }[]).map(({ text }) => text),
    say: (text: string) =>
      commit(() => {
        database.prepare('insert into messages values (?)').run(text)
        return { type: 'said', data: text }
      }),
    exit() {
      bus.close()
      // libsql keeps its transaction and its locks until it is garbage collected.
      for (const sql of [
        'rollback',
        'pragma journal_mode = delete',
        'pragma locking_mode = normal',
        'select * from messages',
      ]) {
        try {
          real.exec(sql)
        } catch {}
      }
      file.close()
    },
  }
}

test('the outbox publishes each committed row once, at whichever write the process dies', async () => {
  const counts = new Set<number>()
  for (let diesAt = 1, hasDied = true; hasDied; diesAt++) {
    const { path } = TestFile.forTest()
    const first = start(path, diesAt)
    try {
      first.say('one')
      first.say('two')
    } catch (error) {
      expect(error).toMatchObject({ message: 'the process has died' })
    }
    await until(() => first.hasDied() || waitingIn(first.database) === 0)
    hasDied = first.hasDied()
    first.exit()

    const second = start(path)
    second.say('after the restart')
    await relayed(second.database)
    expect(await dataOf(second.bus), `at write ${diesAt}`).toEqual(second.texts())
    counts.add(second.texts().length)
    second.exit()
  }
  expect([...counts]).toEqual([1, 2, 3])
})

test('the outbox publishes the row that another process has left, without a commit of its own', async () => {
  const database = memoryDatabase()
  const file = TestFile.forTest()
  const [survivor, stopped] = [file.open(), file.open()]
  createOutbox(database, survivor, 'room')
  stopped.close()
  createOutbox(database, stopped, 'room')(said('left'))
  await vi.advanceTimersByTimeAsync(1000)
  expect([await dataOf(survivor), waitingIn(database)]).toEqual([['left'], 0])
})

describe('on a full disk', () => {
  test('the outbox throws that error, and publishes what has committed once there is room', async () => {
    const { bus, database, exit } = start(TestFile.forTest().path)
    onTestFinished(exit)
    const commit = createOutbox(database, bus, 'room')
    const text = 'x'.repeat(20_000)
    const [{ page_count }] = database.prepare('pragma page_count').all() as [{ page_count: number }]
    // Room for one row of the outbox, but not for its event.
    database.exec(`pragma max_page_count = ${page_count + 7}`)
    commit(said(text))
    expect(() => commit(said(text))).toThrow('disk is full')
    await vi.advanceTimersByTimeAsync(3000)
    expect([bus.lastEventId, waitingIn(database)]).toEqual([0, 1])
    expect(printed.join()).toContain('was not published')

    database.exec('pragma max_page_count = 100000')
    await vi.advanceTimersByTimeAsync(1000)
    expect([await dataOf(bus), waitingIn(database)]).toEqual([[text], 0])
  })

  /** For the rest of this turn, `publish` returns events that it then fails to store. */
  function fillAfterFirstEvent() {
    const connection = new TestDatabase(TestFile.forTest().path)
    const { disk, database } = failing(connection)
    const bus = createSqliteBus({ database, key: 'room' })
    onTestFinished(() => {
      bus.close()
      connection.close()
    })
    bus.publish({ type: 'said', data: 'first' })
    disk.isFull = true
    return { bus, disk }
  }

  test('the outbox keeps a row until its event is stored', async () => {
    const database = memoryDatabase()
    const { bus, disk } = fillAfterFirstEvent()
    createOutbox(database, bus, 'room')(said('waiting'))
    await vi.advanceTimersByTimeAsync(3000)
    expect(waitingIn(database)).toBe(1)
    disk.isFull = false
    await vi.advanceTimersByTimeAsync(10_000)
    expect([await dataOf(bus), waitingIn(database)]).toEqual([['first', 'waiting'], 0])
  })

  test('the webhook acknowledges neither a delivery nor its retry until the event is stored', async () => {
    const { bus, disk } = fillAfterFirstEvent()
    for (const data of ['waiting', 'retry'])
      await expect(publishOnce(bus, 'a', data)).rejects.toThrow('not stored')
    disk.isFull = false
    await vi.advanceTimersByTimeAsync(10_000)
    await publishOnce(bus, 'a', 'retry')
    expect(await dataOf(bus)).toEqual(['first', 'waiting'])
  })
})
