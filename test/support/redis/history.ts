/** The stored history of a stream, and its times. */

import type { LogBus } from '../../../src/backends/log/index.ts'
import { readHistory } from '../../../src/index.ts'
import { KEY } from './bus.ts'
import type { RedisServer } from './server.ts'

export const HOUR = 3_600_000

/** The entry IDs that have a recorded time, up to an event. */
export async function timedEntries(server: RedisServer, toId = Infinity, key = KEY): Promise<string[]> {
  const end = toId === Infinity ? '+' : `0-${toId}`
  const times = (await server.call('XPENDING', key, 'times', '-', end, '100000')) as string[][]
  return times.map(([id]) => id as string)
}

/** Makes the times that are recorded for the events up to `toId` this old. It adds none. */
export async function backdate(server: RedisServer, toId: number, ageMs: number, key = KEY): Promise<void> {
  const ids = await timedEntries(server, toId, key)
  await server.call('XCLAIM', key, 'times', 'bus', '0', ...ids, 'IDLE', `${ageMs}`, 'JUSTID')
}

/** The IDs of the events in the stream, as Redis has them. */
export async function storedIds(server: RedisServer, key = KEY): Promise<number[]> {
  const entries = (await server.call('XRANGE', key, '-', '(1-0')) as [string][]
  return entries.map(([id]) => Number(id.slice(2)))
}

/** The IDs of the events that a bus serves. */
export async function retainedIds(bus: LogBus): Promise<number[]> {
  return (await readHistory(bus, { limit: 1000 })).events.map(({ id }) => id)
}

let users = 0

/** Creates an ACL user, and returns the URL that logs in as it. */
export async function urlOfUser(server: RedisServer, rules: string): Promise<string> {
  const name = `user${++users}`
  await server.call('ACL', 'SETUSER', name, 'on', '>word', ...rules.split(' '))
  return `redis://${name}:word@127.0.0.1:${server.port}`
}
