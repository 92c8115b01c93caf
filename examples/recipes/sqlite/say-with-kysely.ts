// Manual: docs/backends/sqlite.md
import type { Kysely } from 'kysely'
import type { SqliteBus, SqliteDatabase } from 'resumable-bus/sqlite'

type Tables = { messages: { text: string } }

export function say(db: Kysely<Tables>, database: SqliteDatabase, bus: SqliteBus, text: string) {
  return db.transaction().execute(async (tx) => {
    await tx.insertInto('messages').values({ text }).execute()
    bus.publishIn(database, { type: 'said', data: { text } })
  })
}
