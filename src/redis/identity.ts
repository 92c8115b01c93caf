/** Decides which clients may share connections: those that reach the same server and database as the same user. */

import { identityOfSettings } from '../log/settings-identity.ts'
import { kindOf, optionsOf, type RedisClient } from './client.ts'

/** Every option of either library that can change where a connection leads, or as whom. */
const IDENTIFYING = [
  ...['url', 'socket', 'host', 'port', 'path', 'family', 'tls', 'Connector'],
  ...['database', 'db', 'username', 'password', 'credentialsProvider'],
  ...['sentinels', 'role', 'natMap'],
]

/** A client whose options do not tell stands for itself. */
export function identityOf(client: RedisClient): unknown {
  const kind = kindOf(client)
  if (client.options === undefined || (kind !== 'redis' && kind !== 'ioredis')) return client
  const options = optionsOf(client)
  // Without sentinels, `name` is the client's own.
  const primary = options.sentinels && options.name
  // Ours replaces the client's `reconnectStrategy`.
  return identityOfSettings([primary, ...IDENTIFYING.map((name) => options[name])], 'reconnectStrategy')
}
