// Manual: docs/backends/sqlite.md
import type { BetterSQLite3Database } from 'drizzle-orm/better-sqlite3'
import { sqliteTable, text } from 'drizzle-orm/sqlite-core'
import type { SqliteBus, SqliteDatabase } from 'resumable-bus/sqlite'

const messages = sqliteTable('messages', { text: text() })

export function say(db: BetterSQLite3Database & { $client: SqliteDatabase }, bus: SqliteBus, text: string) {
  db.transaction(
    (tx) => {
      tx.insert(messages).values({ text }).run()
      bus.publishIn(db.$client, { type: 'said', data: { text } })
    },
    { behavior: 'immediate' },
  )
}
