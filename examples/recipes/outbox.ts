// Manual: docs/backends/sqlite.md
import type { SqliteBus, SqliteDatabase } from 'resumable-bus/sqlite'
import { createProjection } from 'resumable-bus/state'

export function createOutbox(database: SqliteDatabase, bus: SqliteBus) {
  // `autoincrement` never reuses the ID of a deleted row.
  database.exec(
    'create table if not exists outbox (id integer primary key autoincrement, event text not null)',
  )
  // The bus itself records the last relayed row, so a crash cannot make one repeat.
  const stored = createProjection(bus, {
    initial: 0,
    reduce: (last, event) => (event._meta?.outboxId as number | undefined) ?? last,
    storeAs: 'outbox',
  })
  let published = stored.value

  function relay() {
    const rows = database.prepare('select id, event from outbox where id > ? order by id').all(published)
    for (const { id, event } of rows as { id: number; event: string }[]) {
      if (!bus.publish({ ...JSON.parse(event), _meta: { outboxId: id } })) break // the next call tries again
      published = id
    }
    database.prepare('delete from outbox where id <= ?').run(stored.value)
  }
  relay() // what the last process left

  /** Runs a synchronous change, and publishes the event that it returns if it commits. */
  return function commit(change: () => { type: string; data: unknown }) {
    database.exec('begin immediate')
    try {
      const { type, data } = change()
      if (!type) throw new TypeError('the change must return an event, and must not be async')
      database.prepare('insert into outbox (event) values (?)').run(JSON.stringify({ type, data }))
      database.exec('commit')
    } catch (error) {
      database.exec('rollback')
      throw error
    }
    relay()
  }
}
