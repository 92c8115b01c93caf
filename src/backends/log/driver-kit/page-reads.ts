/*
 * A page may have 1 MiB, so the logs of a server read only a few at a time. After a deploy, though, thousands of them each need a few
 * small events. Those take a shortcut, which limits bytes instead of requests.
 */

import { ConcurrencyLimit } from '../requests/concurrency-limit.ts'
import { runWithShortcut } from './shortcut.ts'

/** For all shortcuts together. On a slow link, their replies delay publishes. */
const BYTES_IN_FLIGHT = 65_536
/** Reserved for a page whose size is not known yet. */
const FIRST_GUESS_BYTES = 1024
export const SMALL_PAGE_BYTES = 8192
/** More events than this hardly fit into a small page. */
const SMALL_PAGE_EVENTS = 64

/** Resolves with the page if it fits, and otherwise with its size. Any size above `SMALL_PAGE_BYTES` will do. */
type ReadWithin<T> = (maxBytes: number) => Promise<T | number | undefined>

export class PageReads extends ConcurrencyLimit {
  readonly #bytes = new ConcurrencyLimit(BYTES_IN_FLIGHT)

  /** `count` is how many events are asked for. */
  read<T extends object>(count: number, readPage: () => Promise<T>, readWithin: ReadWithin<T>): Promise<T> {
    if (count > SMALL_PAGE_EVENTS) return this.run(readPage)
    return runWithShortcut(this, readPage, async (isWaiting) => {
      const attempt = (bytes: number, hasWaited: boolean): ReturnType<ReadWithin<T>> =>
        this.#bytes.run(async () => (isWaiting() ? readWithin(bytes) : undefined), hasWaited, bytes)
      let reply = await attempt(FIRST_GUESS_BYTES, false)
      if (typeof reply === 'number' && reply <= SMALL_PAGE_BYTES) reply = await attempt(reply, true)
      return typeof reply === 'number' ? undefined : reply
    })
  }
}
