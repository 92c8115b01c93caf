/* Finds the pool behind a Proxy, and tells where and as whom it logs in. */

import { builtinModule } from '../../util/builtin-module.ts'
import { type Login, PinnedClient } from '../log/driver-kit/pinned-client.ts'
import { type Pool, type PoolModel, settingsOf } from './pool.ts'

/** The settings as `pg` has resolved them from the options, the connection string and the environment. */
interface Resolved {
  readonly host?: string
  readonly port?: number
  readonly database?: string
  readonly user?: string
  readonly password?: unknown
  readonly ssl?: { readonly servername?: string }
  readonly connectionParameters?: { readonly options?: string }
}

export function pinPool(given: Pool): PinnedClient<PoolModel> {
  return new PinnedClient(isPlain(given) ? () => given : () => poolBehind(given), loginOf)
}

/** False if the runtime cannot tell. This entry point imports nothing from Node. */
function isPlain(pool: Pool): boolean {
  const util = builtinModule<{ types: { isProxy(value: unknown): boolean } }>('util')
  return util?.types.isProxy(pool) === false && unwrap(pool) === pool
}

/** The result shares the pool's options, and so sees their changes. */
function poolBehind(proxy: Pool): PoolModel {
  const pool = unwrap(proxy)
  const listeners = proxy.listeners('connect')
  return Object.create(Object.getPrototypeOf(pool), {
    constructor: { value: pool.constructor },
    options: { value: proxy.options },
    Client: { value: proxy.options.Client ?? clientClassOf(pool) },
    listeners: { value: () => listeners },
  })
}

/** The pool to which a Proxy binds its methods, since those of an `EventEmitter` return their `this`. */
function unwrap(pool: Pool): Pool {
  const target = pool.removeListener?.('connect', () => {})
  return target?.Client ? (target as Pool) : pool
}

/** A Proxy that binds or wraps functions does so with this class too. The property descriptor has the original. */
function clientClassOf(pool: Pool): Pool['Client'] {
  return Object.getOwnPropertyDescriptor(pool, 'Client')?.value ?? pool.Client
}

function loginOf(pool: PoolModel): Login {
  // It never connects. A `stream` function might, and is compared by identity.
  const client = new pool.Client({ ...settingsOf(pool), stream: undefined }) as Resolved
  const { host, port, database, user = '', password, ssl, connectionParameters } = client
  return {
    // Some hosts choose the server by a startup option or by the TLS name.
    address: [host, port, database, pool.options.stream, connectionParameters?.options, ssl?.servername],
    user,
    secret: [password, ssl],
  }
}
