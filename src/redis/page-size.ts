import type { StreamEntry } from './entries.ts'

/** Characters of a page. 500 large events at a time would block Redis and this process. */
const PAGE_LENGTH = 1_000_000
const MAX_PAGE_ENTRIES = 500
/** Used until the size of entries is known. */
const FIRST_PAGE_ENTRIES = 8

/** How many entries are read at a time: few where those that came last were large. */
export class PageSize {
  count = FIRST_PAGE_ENTRIES

  /** Takes the entries of one reply into account. */
  saw(entries: readonly StreamEntry[]): void {
    if (entries.length === 0) return
    let length = 1
    for (const [, fields] of entries) length += fields[1]?.length ?? 0
    const fitting = Math.floor((PAGE_LENGTH * entries.length) / length)
    this.count = Math.max(1, Math.min(MAX_PAGE_ENTRIES, fitting))
  }
}
