/** Commits rows with their events until it is killed, and says when it has committed each. */

import pg from 'pg'
import { createPostgresBus } from '../../../../src/backends/postgres/index.ts'

const [, , url, key = ''] = process.argv

async function write(): Promise<void> {
  const pool = new pg.Pool({ connectionString: url })
  const bus = await createPostgresBus({ pool, key })
  const client = await pool.connect()
  for (let n = 0; n < 100_000; n++) {
    await client.query('begin')
    const { rows } = await client.query('insert into rows (key) values ($1) returning id', [key])
    await bus.publishIn(client, { type: 'said', data: rows[0].id })
    await client.query('commit')
    process.send?.(n)
  }
  process.exit()
}

void write()
