/** Databases, pools and buses for tests on PostgreSQL. */

import pg from 'pg'
import { afterAll, beforeAll, describe, onTestFinished } from 'vitest'
import type { LogBus } from '../../../src/backends/log/index.ts'
import {
  createPostgresBus,
  type PostgresBus,
  type PostgresBusOptions,
} from '../../../src/backends/postgres/index.ts'
import { readHistory } from '../../../src/index.ts'
import { type Follower, type Node, openNode, openNodeWithRetries } from '../log/shared-bus.ts'
import { describeOnPostgres, PostgresServer } from './server.ts'

export const KEY = 'room'
export const HOUR = 3_600_000
export const ISOLATION_LEVELS = ['read committed', 'repeatable read', 'serializable'] as const

/** A running server, on which the tests create and drop databases and roles. Without it, they start one. */
const { DATABASE_URL } = process.env

let serial = 0
export const uniqueName = () => `resumable_bus_test_${process.pid}_${++serial}`

export interface Databases {
  /** Creates an empty database that is dropped with the suite, and returns its URL. */
  create(options?: string): Promise<string>
}

/** A suite whose tests need databases, but no control over the server. */
export function describeWithDatabases(name: string, tests: (databases: Databases) => void): void {
  const suite = () => {
    let server: PostgresServer | undefined
    const names: string[] = []
    const serverUrl = () => server?.url ?? (DATABASE_URL as string)
    beforeAll(async () => {
      if (!DATABASE_URL) server = await PostgresServer.startForFile()
    }, 60_000)
    afterAll(async () => {
      if (server) await server.end()
      else for (const name of names) await sql(serverUrl(), `drop database ${name} with (force)`)
    }, 60_000)
    tests({
      async create(options = '') {
        const name = uniqueName()
        await sql(serverUrl(), `create database ${name} ${options}`)
        names.push(name)
        return Object.assign(new URL(serverUrl()), { pathname: name }).href
      },
    })
  }
  if (DATABASE_URL) describe(name, { timeout: 60_000 }, suite)
  else describeOnPostgres(name, suite)
}

/** One query, on a connection of its own. */
export async function sql(url: string, text: string, values?: unknown[]): Promise<pg.QueryResultRow[]> {
  const client = new pg.Client(url)
  client.on('error', () => {})
  await client.connect()
  try {
    return (await client.query(text, values)).rows
  } finally {
    await client.end()
  }
}

/** A connected client that is ended after the test. */
export async function clientOf(url: string): Promise<pg.Client> {
  const client = new pg.Client(url)
  client.on('error', () => {})
  await client.connect()
  onTestFinished(() => client.end())
  return client
}

/** A pool that is ended after the test. Its buses share connections with no others, as if they were in another process. */
export function poolOf(url: string, settings: pg.PoolConfig = {}): pg.Pool {
  const pool = new pg.Pool({ connectionString: url, application_name: uniqueName(), ...settings })
  pool.on('error', () => {})
  onTestFinished(() => (pool.ending ? undefined : pool.end()))
  return pool
}

/** A role without privileges, and the URL that logs in as it. Dropped after the test. */
export async function roleOn(url: string, options = ''): Promise<{ name: string; url: string }> {
  const name = uniqueName()
  await sql(url, `create role ${name} login password 'secret' ${options}`)
  onTestFinished(async () => void (await sql(url, `drop owned by ${name} cascade; drop role ${name}`)))
  return { name, url: Object.assign(new URL(url), { username: name, password: 'secret' }).href }
}

export interface Traffic {
  readonly statements: string[]
  /** Sockets that were ever opened. */
  connections: number
  /** Sockets that are open. */
  open: number
  /** Logins and statements in progress. */
  pending: number
}

/** A pool that records the traffic of its buses. */
export function recordingPool(url: string): { pool: pg.Pool; traffic: Traffic } {
  const traffic: Traffic = { statements: [], connections: 0, open: 0, pending: 0 }
  class RecordingClient extends pg.Client {
    override connect(callback?: unknown): never {
      traffic.connections++
      traffic.open++
      traffic.pending++
      this.once('end', () => traffic.open--)
      return super.connect((error: Error | null) => {
        traffic.pending--
        ;(callback as (error: Error | null) => void)(error)
      }) as never
    }

    override query(config: unknown): never {
      traffic.statements.push((config as pg.QueryConfig).text)
      traffic.pending++
      return super.query(config as pg.QueryConfig).finally(() => traffic.pending--) as never
    }
  }
  return { pool: poolOf(url, { Client: RecordingClient as never }), traffic }
}

/** Publishes in a transaction that cannot give the event its ID. */
export async function sayQueued(url: string, data: number, key = KEY): Promise<void> {
  await sql(
    url,
    `begin isolation level repeatable read; select resumable_bus.publish('${key}', 'said', '${data}'); commit`,
  )
}

/** The ID of the last event that the client can see. */
export async function lastIdOf(client: pg.Client | pg.Pool, key = KEY): Promise<number> {
  const { rows } = await client.query('select resumable_bus.cursor($1)', [key])
  return Number(rows[0].cursor.split(':').at(-1))
}

/** Publishes in SQL. */
export async function say(client: pg.Client | pg.Pool, data: unknown, key = KEY): Promise<void> {
  await client.query("select resumable_bus.publish($1, 'said', $2)", [key, JSON.stringify(data)])
}

/** The IDs in the table of events. */
export async function storedIds(url: string, key = KEY): Promise<number[]> {
  const rows = await sql(url, 'select id from resumable_bus.events where key = $1 order by id', [key])
  return rows.map(({ id }) => Number(id))
}

/** Moves the times that `maxAgeMs` has recorded into the past. */
export async function age(url: string, interval: string): Promise<void> {
  await sql(
    url,
    `update resumable_bus.marks set stored_at = stored_at - interval '${interval}';
    update resumable_bus.queued_marks set stored_at = stored_at - interval '${interval}';
    update resumable_bus.age_limits set due_at = due_at - interval '${interval}'`,
  )
}

/** Every row of the schema, with the transactions that last wrote and locked it. */
export async function contentsOf(url: string): Promise<Record<string, unknown[]>> {
  const contents: Record<string, unknown[]> = {}
  const client = await clientOf(url)
  const { rows } = await client.query("select tablename from pg_tables where schemaname = 'resumable_bus'")
  for (const { tablename } of rows) {
    const text = `select xmin::text, xmax::text, t::text from resumable_bus.${tablename} t order by ctid`
    contents[tablename] = (await client.query(text)).rows
  }
  return contents
}

/** The IDs of the newest page of history. */
export async function pagedIds(bus: LogBus): Promise<number[]> {
  return (await readHistory(bus)).events.map(({ id }) => id)
}

/** The data of a follower's events, once it has the one with this ID. */
export async function heard(follower: Follower, id: number): Promise<unknown[]> {
  await follower.upTo({ id, v: 1, type: '', data: null })
  return follower.events.map(({ data }) => data)
}

export interface PostgresNode extends Node {
  readonly bus: PostgresBus
}

/** A bus with connections of its own, unless it is given a pool. Closed after the test. */
export async function node(url: string, options: Partial<PostgresBusOptions> = {}): Promise<PostgresNode> {
  const { pool = poolOf(url), key = KEY } = options
  // Connects first, so that a short timeout is not spent on that.
  const first = options.timeoutMs
    ? await createPostgresBus({ ...options, pool, key, timeoutMs: 0 })
    : undefined
  const open = first ? openNodeWithRetries : openNode
  const opened = await open((all) => createPostgresBus({ ...all, pool, key }), options)
  await first?.close()
  return opened as PostgresNode
}
