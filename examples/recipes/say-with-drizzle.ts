// Manual: docs/backends/postgres.md
import type { NodePgDatabase } from 'drizzle-orm/node-postgres'
import { pgTable, serial, text } from 'drizzle-orm/pg-core'
import type { PostgresBus } from 'resumable-bus/postgres'

const messages = pgTable('messages', { id: serial().primaryKey(), text: text().notNull() })

export function say(db: NodePgDatabase, bus: PostgresBus, text: string) {
  return db.transaction(async (tx) => {
    const [message] = await tx.insert(messages).values({ text }).returning()
    await bus.publishIn(tx, { type: 'said', data: message })
  })
}
