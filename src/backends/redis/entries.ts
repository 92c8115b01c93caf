/* The formats of stream entries and announcements. `stream.lua` and `append.lua` describe how they are written. */

import type { LogEntry } from '../log/shared-log.ts'

/** An entry as Redis returns it: its ID, then names and values in turn. */
export type StreamEntry = readonly [id: string, fields: readonly string[]]

/** The reply of `read.lua`. */
export type PageReply = [isFull: number, pages: [keyIndex: number, entries: StreamEntry[]][]]

/** False for the end marker, and for what another program has added with an ID of its own. */
export function isEvent([entryId]: StreamEntry): boolean {
  return entryId.startsWith('0-')
}

/** False if the writer is an earlier version, or may not use Pub/Sub. */
export function wasAnnounced([, fields]: StreamEntry): boolean {
  return fields.at(-2) === 'announced'
}

export function toLogEntry([entryId, [epoch = '', json = '', , dedupKey = '']]: StreamEntry): LogEntry {
  return { id: Number(entryId.slice(2)), epoch, json, dedupKey }
}

interface Announcement {
  readonly database: number
  readonly epoch: string
  readonly lastId: number
  /** Empty if the batch was too large to be included, for a trim, and for the end of the stream. */
  readonly entries: readonly LogEntry[]
  /** False if the writer is an earlier version, or has no `maxAgeMs`. */
  readonly isTimed: boolean
}

/** Starts a message that carries an ephemeral event. No announcement starts like this. */
export function broadcastPrefix(database: number): string {
  return `~${database} `
}

/** Returns undefined for a message of another program. */
export function parseAnnouncement(message: string): Announcement | undefined {
  const lines = message.split('\n')
  try {
    // Parsing copies the strings. A bus keeps the last dedup key, and a slice would keep the whole message.
    const [database, epoch, lastId, batchKey, timed] = JSON.parse(lines.shift() as string)
    if (!Number.isSafeInteger(lastId) || typeof batchKey !== 'string') return undefined
    const firstId = lastId + 1 - lines.length
    const entries = lines.map((json, at) => ({
      id: firstId + at,
      epoch,
      json,
      dedupKey: `${batchKey}.${at + 1}`,
    }))
    return { database, epoch, lastId, entries, isTimed: timed === 1 }
  } catch {
    return undefined
  }
}
