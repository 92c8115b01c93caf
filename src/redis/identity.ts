/** Decides which clients may share connections: those that reach the same server and database as the same user. */

import { kindOf, optionsOf, type RedisClient } from './client.ts'

/** Every option of either library that can change where a connection leads, or as whom. */
const IDENTIFYING = [
  ...['url', 'socket', 'host', 'port', 'path', 'family', 'tls', 'Connector'],
  ...['database', 'db', 'username', 'password', 'credentialsProvider'],
  ...['sentinels', 'role', 'natMap'],
]

const serials = /* @__PURE__ */ new WeakMap<object, number>()
let lastSerial = 0

/** A client whose options do not tell stands for itself. */
export function identityOf(client: RedisClient): unknown {
  const kind = kindOf(client)
  if (client.options === undefined || (kind !== 'redis' && kind !== 'ioredis')) return client
  const options = optionsOf(client)
  // Without sentinels, `name` is the client's own.
  const primary = options.sentinels && options.name
  return JSON.stringify(comparable([primary, ...IDENTIFYING.map((name) => options[name])]))
}

/** Data compares by value. Functions and instances of classes compare by identity, since their behavior is unknown. */
function comparable(value: unknown): unknown {
  if (Object(value) !== value) return value
  if (Buffer.isBuffer(value)) return value.toString('base64')
  if (Array.isArray(value)) return value.map(comparable)
  const object = value as object
  const isData = Object.getPrototypeOf(object) === Object.prototype
  // Ours replaces the client's `reconnectStrategy`. A provider's methods may depend on `this`.
  if (isData && !('credentials' in object || 'subscribe' in object)) {
    return Object.entries(object).flatMap(([name, part]) =>
      name === 'reconnectStrategy' ? [] : [name, comparable(part)],
    )
  }
  if (!serials.has(object)) serials.set(object, ++lastSerial)
  return { serial: serials.get(object) }
}
