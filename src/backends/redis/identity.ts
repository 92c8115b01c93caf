/* Decides which clients may share connections: those that reach the same server and database as the same user. */

import { identityOfSettings, serialOf } from '../log/driver-kit/settings-identity.ts'
import { kindOf, optionsOf } from './client.ts'
import type { Source } from './dialer.ts'

/** Every option of either library that can change which server a connection leads to, or as whom. */
const IDENTIFYING = [
  ...['url', 'socket', 'host', 'port', 'path', 'family', 'tls', 'Connector'],
  ...['username', 'password', 'credentialsProvider'],
  ...['sentinels', 'role', 'natMap'],
]

/** A client whose options do not tell stands for itself. */
export function identityOf({ client, database }: Source): string {
  const kind = kindOf(client)
  if (client.options === undefined || (kind !== 'redis' && kind !== 'ioredis'))
    return identityOfSettings([database, serialOf(client)])
  const options = optionsOf(client)
  // Without sentinels, `name` is the client's own.
  const primary = options.sentinels && options.name
  // Ours replaces the client's `reconnectStrategy`.
  return identityOfSettings(
    [database, primary, ...IDENTIFYING.map((name) => options[name])],
    'reconnectStrategy',
  )
}
