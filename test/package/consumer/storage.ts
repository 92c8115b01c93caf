import assert from 'node:assert/strict'
import Database from 'libsql'
import { createClient } from 'redis'
import * as redis from 'resumable-bus/redis'
import * as sqlite from 'resumable-bus/sqlite'
import type { Events } from './bus.js'

export async function useSqlite() {
  const database: sqlite.SqliteDatabase = new Database(':memory:')
  const options: sqlite.SqliteBusOptions = {
    database,
    key: 'app',
    onDiagnostic: ({ type }: sqlite.SqliteDiagnostic) => console.error(type),
  }
  for (const id of [1, 2]) {
    const bus: sqlite.SqliteBus<Events> = sqlite.createSqliteBus<Events>(options)
    assert.equal((await bus.publish({ type: 'add', data: 5 }))?.id, id)
    await bus.close()
  }
  const statement: sqlite.SqliteStatement = database.prepare('SELECT 1')
  assert.equal(statement.all().length, 1)
  database.close()
  assert.equal(
    new sqlite.SqliteBusError('file_full', 'full').code satisfies sqlite.SqliteBusErrorCode,
    'file_full',
  )
}

export async function useRedis(url: string) {
  const client: redis.RedisClient = createClient({ url })
  const options: redis.RedisBusOptions = {
    client,
    key: 'app',
    onDiagnostic: ({ type }: redis.RedisDiagnostic) => console.error(type),
  }
  for (const id of [1, 2]) {
    const bus: redis.RedisBus<Events> = await redis.createRedisBus<Events>(options)
    assert.equal((await bus.publish({ type: 'add', data: 5 }))?.id, id)
    await bus.close()
  }
  assert.equal(new redis.BackendUnavailableError('publish', 1).code, 'backend_unavailable')
}
