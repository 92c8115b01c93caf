/** Opens the buses of a server: in the Redis that `REDIS_URL` names, or else in the SQLite file `BOARD_FILE`. */
import { createClient } from 'redis'
import { createRedisBus } from 'resumable-bus/redis'
import { createSqliteBus } from 'resumable-bus/sqlite'

const { REDIS_URL: url, BOARD_FILE: file } = process.env
const client = url ? createClient({ url }) : undefined

export const openBus = async (key) =>
  client ? createRedisBus({ client, key }) : createSqliteBus({ file, key })
