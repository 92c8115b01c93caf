// Manual: docs/production/operations.md
import pg from 'pg'
import { readHistory } from 'resumable-bus'
import { createPostgresBus } from 'resumable-bus/postgres'

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL })
// Without readOnly, this bus would apply its own retention to the log.
const bus = await createPostgresBus({ pool, key: process.argv[2] ?? '', readOnly: true })
console.log(JSON.stringify(await readHistory(bus, { limit: 5 }), null, 2))
await bus.close()
