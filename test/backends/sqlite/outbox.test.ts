import { describe, expect, it } from 'vitest'
import type { SqliteBus, SqliteDatabase } from '../../../src/backends/sqlite/index.ts'
import { createSqliteBus } from '../../../src/backends/sqlite/index.ts'
import * as state from '../../../src/extensions/state/index.ts'
import { importPrinted } from '../../support/manual/printed.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { changed, TestDatabase } from '../../support/sqlite/database.ts'

type Commit = (change: () => { type: string; data: unknown }) => void

const { createOutbox } = importPrinted<{ createOutbox(database: SqliteDatabase, bus: SqliteBus): Commit }>(
  'backends/sqlite.md',
  'outbox.ts',
  { 'resumable-bus/state': state },
)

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
  const commit = createOutbox(database, bus)
  isArmed = true
  return {
    bus,
    commit,
    hasDied: () => writes >= diesAt,
    rows: (table: string) => real.prepare(`select * from ${table}`).all() as { text: string }[],
    say: (text: string, check = () => {}) =>
      commit(() => {
        database.prepare('insert into messages values (?)').run(text)
        check()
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

async function replayOf(bus: SqliteBus): Promise<unknown[]> {
  const data: unknown[] = []
  for await (const frame of bus.subscribe({ lastEventId: 0 })) {
    if (frame.type === 'replay_complete') break
    data.push(frame.data)
  }
  return data
}

describe('the outbox recipe', () => {
  it('publishes what commits, and nothing that rolls back', async () => {
    const app = start(TestFile.forTest().path)
    app.say('one')
    expect(() => app.say('two', () => JSON.parse('not JSON'))).toThrow(SyntaxError)
    expect(() => app.commit((async () => ({ type: 'said' })) as never)).toThrow('must not be async')
    app.say('three')
    expect(await replayOf(app.bus)).toEqual(['one', 'three'])
    expect(app.rows('messages').map(({ text }) => text)).toEqual(['one', 'three'])
    expect(app.rows('outbox')).toEqual([])
    app.exit()
  })

  it('publishes each committed row once, at whichever write the process dies', async () => {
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
      hasDied = first.hasDied()
      first.exit()

      const second = start(path)
      second.say('after the restart')
      const texts = second.rows('messages').map(({ text }) => text)
      expect(await replayOf(second.bus), `at write ${diesAt}`).toEqual(texts)
      expect(second.rows('outbox')).toEqual([])
      counts.add(texts.length)
      second.exit()
    }
    expect([...counts]).toEqual([1, 2, 3])
  })
})
