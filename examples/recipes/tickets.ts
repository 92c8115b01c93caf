// Manual: docs/guides/handlers.md
import type { Pool } from 'pg'
import type { Task } from './worker.ts'

export async function ticketTask(pool: Pool, print: (order: unknown) => Promise<void>): Promise<Task> {
  await pool.query('create table if not exists cursors (worker text primary key, cursor text not null)')
  return {
    async loadCursor() {
      const { rows } = await pool.query("select cursor from cursors where worker = 'tickets'")
      return rows[0]?.cursor
    },
    async saveCursor(cursor) {
      await pool.query(
        "insert into cursors values ('tickets', $1) on conflict (worker) do update set cursor = $1",
        [cursor],
      )
    },
    async handle({ type, data }) {
      if (type === 'order') await print(data)
    },
    rebuild: async () => console.error('orders may have been missed'),
  }
}
