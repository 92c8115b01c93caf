/*
 * Multi-tenant apps export their database as a Proxy that leads to the current request's. A file is also written by timers and on behalf
 * of other requests, so it keeps the connection that the Proxy led to at opening.
 */

import { types } from 'node:util'
import type { SqliteDatabase } from './database.ts'

export interface PinnedDatabase {
  /** Does not depend on the async context. */
  readonly database: SqliteDatabase
  /** The same object whenever a Proxy leads to the same connection. */
  readonly identity: object
}

/** Throws what the library throws. */
export function pinDatabase(given: SqliteDatabase): PinnedDatabase {
  if (!types.isProxy(given)) return { database: given, identity: given }
  const target = boundTargetOf(given)
  if (types.isProxy(target)) return pinReads(target)
  // The Proxy may also log or adapt statements, so it is bypassed only while it leads elsewhere.
  const current = (): SqliteDatabase => (boundTargetOf(given) === target ? given : target)
  const database = {
    exec: (sql: string) => current().exec(sql),
    prepare: (sql: string) => current().prepare(sql),
    close: () => target.close(),
    get open(): unknown {
      return target.open
    },
    get inTransaction(): boolean {
      return (target.inTransaction ?? target.isTransaction) as boolean
    },
  }
  return { database, identity: target }
}

/** The object to which a Proxy binds methods, or else the Proxy. */
function boundTargetOf(proxy: SqliteDatabase): SqliteDatabase {
  try {
    const target = proxy.valueOf() as SqliteDatabase
    return typeof target.prepare === 'function' ? target : proxy
  } catch {
    return proxy
  }
}

/**
 * For a Proxy that does not bind. The methods of `better-sqlite3` and `libsql` find their native handle on `this`, so they get a `this`
 * that repeats the first result of each read. Without `inTransaction`, the bus asks SQLite instead.
 */
function pinReads(proxy: SqliteDatabase): PinnedDatabase {
  const reads = new Map<PropertyKey, unknown>()
  const self = new Proxy(proxy, {
    get(_, name) {
      if (!reads.has(name)) reads.set(name, Reflect.get(proxy, name))
      return reads.get(name)
    },
  })
  const database = {
    exec: proxy.exec.bind(self),
    prepare: proxy.prepare.bind(self),
    close: () => self.close(),
  }
  database.prepare('PRAGMA database_list').finalize?.()
  const handle = [...reads.values()].find((value) => typeof value === 'object')
  return { database, identity: handle ?? proxy }
}
