/* Reads a log of any size in bounded memory. Throws what the library throws, and `SyntaxError` for a damaged log. */

import { lastIdOf } from './delete-events.ts'
import type { OpenLog } from './open-log.ts'
import { idsOfRow, missingEvent, parseEvents, type StoredEvents } from './parse-events.ts'
import { keysOf } from './stored-keys.ts'
import { EXPIRED_TIME, type Tables } from './tables.ts'

const PAGE_BYTES = 131_072

export interface LogPage extends StoredEvents {
  /** The characters of its JSON. */
  readonly length: number
  /** Idempotency keys by event ID. Missing if an older copy of the package opened the file. */
  readonly keys?: ReadonlyMap<number, string>
}

type LogBounds = Pick<OpenLog, 'firstId' | 'expiredId' | 'lastId' | 'newestTime'>

export function boundsOf(tables: Tables, log: number): LogBounds {
  const lastId = lastIdOf(tables, log)
  const [firstId, firstLiveId] = [tables.rowAfter(log, 0, lastId), tables.firstLiveRow(log, lastId)].map(
    (row) => (row ? idsOfRow(row.json).firstId : lastId + 1),
  ) as [number, number]
  const newestTime = tables.rowAfter(log, lastId - 1, lastId)?.time ?? Infinity
  return {
    firstId,
    expiredId: firstLiveId > firstId ? firstLiveId - 1 : 0,
    lastId,
    newestTime: newestTime === EXPIRED_TIME ? Infinity : newestTime,
  }
}

/** The events with `afterId < id <= lastId`, all of which must be stored. `lastId` ends a row. */
export function* pagesOf(tables: Tables, log: OpenLog, afterId: number, lastId: number): Generator<LogPage> {
  for (let position = afterId; position < lastId; ) {
    const rows = tables.rowsAfter(log.number, position, lastId, PAGE_BYTES)
    const page = parseEvents(rows, log.epoch)
    const start = page.events.findIndex(({ id }) => id === position + 1)
    if (start < 0) throw missingEvent(position + 1)
    position = page.lastId
    yield {
      events: page.events.slice(start),
      times: page.times.slice(start),
      keys: keysOf(rows),
      lastId: position,
      length: rows.reduce((sum, { json }) => sum + json.length, 0),
    }
  }
}
