/* What a new connection finds out about its server. */

import { createError } from '../../util/errors.ts'
import type { Connection } from './connection.ts'
import { needsLogin, RedisRefusal } from './errors.ts'

/** The strings are empty, and `isReplica` is false, if the user or the host does not have the command. */
export interface Greeting {
  /** The server's ID for this connection. */
  readonly clientId: string
  /** Identifies the server process. */
  readonly runId: string
  readonly isReplica: boolean
}

/** Rejects if the server cannot serve a bus. */
export async function greet(connection: Connection): Promise<Greeting> {
  const ask = (...args: string[]) =>
    connection.send(args).then(String, (error) => {
      if (needsLogin(error)) throw error
      return ''
    })
  const [clientId, info] = await Promise.all([ask('CLIENT', 'ID'), ask('INFO')])
  const version = /^redis_version:([0-6]\.\S*)/m.exec(info)?.[1]
  if (version)
    throw new RedisRefusal(
      'backend_unsupported',
      `Redis 7 or later is required, but the server is ${version}`,
    )
  if (/^loading:1/m.test(info)) throw createError('backend_unavailable', 'LOADING Redis is loading its data')
  return { clientId, runId: /run_id:\w+/.exec(info)?.[0] ?? '', isReplica: info.includes('role:slave') }
}
