// Manual: docs/guides/publishing-once.md
import { randomUUID } from 'node:crypto'
import type { BusLike } from 'resumable-bus'
import type { SqliteDatabase } from 'resumable-bus/sqlite'

/** `name` tells this bus's rows from those of others, so pass its key. */
export function createOutbox(database: SqliteDatabase, bus: BusLike, name: string) {
  database.exec(`
    create table if not exists event_outbox (
      position integer primary key, id text not null unique, bus text not null, event text not null);
    create index if not exists event_outbox_bus on event_outbox (bus)`)
  const oldest = database.prepare(
    'select id, event from event_outbox where bus = ? order by position limit 1',
  )
  let isRelaying = false
  const timer = setInterval(relay, 1000).unref() // retries, and finds the rows of processes that died

  async function relay() {
    if (isRelaying) return
    isRelaying = true
    try {
      while (!bus.ended) {
        const [row] = oldest.all(name) as { id: string; event: string }[]
        if (!row) return
        const event = await bus.publish(JSON.parse(row.event), { idempotencyKey: row.id })
        // SQLite can return an event that it has yet to store.
        if (!event || event.id > bus.lastEventId) throw new Error(`Outbox row ${row.id} was not published`)
        database.prepare('delete from event_outbox where id = ?').run(row.id)
      }
      clearInterval(timer)
    } catch (error) {
      if (!bus.ended) console.error(error)
    } finally {
      isRelaying = false
    }
  }
  void relay()

  /** Runs a synchronous change, and publishes the event that it returns if it commits. `null` publishes nothing. */
  return function commit(change: () => { type: string; data: unknown } | null) {
    database.exec('begin immediate')
    try {
      const event = change()
      if (event !== null && !event?.type)
        throw new TypeError('The change must return an event, and must not be async')
      // A counter would repeat IDs after a restore, and the bus would take new events for duplicates.
      const row = [randomUUID(), name, JSON.stringify(event)]
      if (event) database.prepare('insert into event_outbox (id, bus, event) values (?, ?, ?)').run(...row)
      database.exec('commit')
    } catch (error) {
      try {
        database.exec('rollback')
      } catch {
        // On a full disk, SQLite has already rolled back.
      }
      throw error
    }
    void relay()
  }
}
