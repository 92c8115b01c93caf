// Manual: docs/guides/jobs.md
import type { Pool } from 'pg'
import type { PostgresBus } from 'resumable-bus/postgres'

/** Verify the signature first. Respond with 200 for either result, and with 500 if this rejects. */
export async function publishOnce(pool: Pool, bus: PostgresBus, deliveryId: string, data: unknown) {
  if (!deliveryId) throw new TypeError('The delivery ID is missing')
  const client = await pool.connect()
  try {
    await client.query('begin')
    const { rowCount } = await client.query(
      'insert into webhook_deliveries values ($1) on conflict do nothing',
      [deliveryId],
    )
    if (rowCount === 1 && !(await bus.publishIn(client, { type: 'webhook', data })))
      throw new Error('The bus has ended')
    await client.query('commit')
    return rowCount === 1 ? 'published' : 'duplicate'
  } catch (error) {
    await client.query('rollback')
    throw error
  } finally {
    client.release()
  }
}
