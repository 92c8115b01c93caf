// Manual: docs/guides/handlers.md
import type { Pool } from 'pg'
import type { BusLike } from 'resumable-bus'

export async function startAtNewest(bus: BusLike, pool: Pool, name: string) {
  const cursor = `${bus.epoch}:${bus.lastEventId}`
  await pool.query('insert into cursors (worker, cursor) values ($1, $2) on conflict do nothing', [
    name,
    cursor,
  ])
}
