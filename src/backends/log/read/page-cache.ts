/*
 * The pages that the replays of one log share. After a deploy, every client asks for nearly the same events.
 *
 * One read is in flight at a time, and it stops where the next cached page begins, so no cached event is read again. The IDs must
 * all be of one epoch.
 *
 * The limit includes the pages that replays are reading, or each room would hold one beyond it.
 */

import type { BusEvent } from '../../../core/api/event.ts'
import { memoryLimit } from '../../../core/memory/heap.ts'
import { Deadline } from '../../../util/deadline.ts'
import { onAbort } from '../../../util/on-abort.ts'

/** Characters of JSON, for all logs of a process together. */
const MAX_CACHED_LENGTH = 32 * 2 ** 20
const MIN_CACHED_LENGTH = 8 * 2 ** 20
/** Added for each event, since a small one takes far more memory than its JSON. */
const EVENT_OVERHEAD = 200
/** Clients reconnect with backoff, so they arrive over several seconds. */
const KEEP_UNUSED_MS = 30_000

export interface Page {
  /** Their IDs are consecutive. A trim removes events from the front. */
  readonly events: BusEvent[]
  /** Of their JSON, when they were read. */
  readonly length: number
}

/** Reads the oldest stored events with `afterId < id <= toId`. The page is empty if there are none. */
type ReadPage = (afterId: number, toId: number) => Promise<Page>

interface PageRequest {
  readonly afterId: number
  readonly toId: number
  readonly lease: PageLease | undefined
  resolve(events: readonly BusEvent[]): void
  reject(error: unknown): void
}

interface CachedPage {
  /** Empty once the cache has needed the memory. */
  events: BusEvent[]
  readonly lastId: number
  readonly cost: number
  /** The pages of its log. Undefined if it remains only for its leases. */
  siblings: CachedPage[] | undefined
  leases: number
}

/** The least recently used first. */
const allPages = /* @__PURE__ */ new Set<CachedPage>()
let totalCost = 0

/** The page that one replay is reading. */
export class PageLease {
  #page: CachedPage | undefined
  /** The event for which the page was loaded. It outlasts the page until it is taken, so that every load makes progress. */
  #wanted: BusEvent | undefined
  #heldCount = 0
  #nextCount = Infinity

  take(id: number): BusEvent | undefined {
    const wanted = this.#wanted
    this.#wanted = undefined
    if (wanted?.id === id) return wanted
    const events = this.#page?.events
    return events?.[0] && events[id - events[0].id]
  }

  /**
   * Leaves the page, and returns how many events to load next. A replay that has lost unread events asks for fewer, until the pages of
   * all replays fit the cache.
   */
  turn(afterId: number): number {
    const hasLost = this.#page !== undefined && afterId < this.#page.lastId
    this.#nextCount = Math.ceil(hasLost ? this.#heldCount / 4 : this.#nextCount * 1.25)
    this.release()
    return this.#nextCount
  }

  hold(page: CachedPage, afterId: number): void {
    page.leases++
    this.release()
    this.#page = page
    this.#wanted = page.events[Math.max(0, afterId + 1 - firstIdOf(page))]
    this.#heldCount = Math.min(page.lastId - afterId, page.events.length)
  }

  release(): void {
    const page = this.#page
    this.#page = this.#wanted = undefined
    if (page && --page.leases === 0 && !page.siblings) uncount(page)
  }
}

export class PageCache {
  readonly #read: ReadPage
  /** Sorted by ID, and without overlap. Duplicate publishes can leave thousands of small ones. */
  readonly #pages: CachedPage[] = []
  readonly #requests = new Set<PageRequest>()
  readonly #unused = new Deadline(() => this.clear())
  #trimmedId = 0
  #isReading = false
  #isClosed = false

  constructor(read: ReadPage) {
    this.#read = read
  }

  /**
   * Resolves with consecutive events that include the oldest stored one after `afterId`. They may extend beyond the range at either
   * end. Resolves with none if nothing is stored up to `toId`, or when the signal aborts. Rejects if the read does.
   * `lease` then holds their page.
   */
  load(afterId: number, toId: number, signal?: AbortSignal, lease?: PageLease): Promise<readonly BusEvent[]> {
    const page = this.#pageAfter(afterId)
    if (page && includes(page, afterId + 1)) {
      this.#use(page)
      lease?.hold(page, afterId)
      return Promise.resolve(page.events)
    }
    let forgetSignal: () => void
    return new Promise<readonly BusEvent[]>((resolve, reject) => {
      const request = { afterId, toId, lease, resolve, reject }
      this.#requests.add(request)
      forgetSignal = onAbort(signal, () => this.#resolve(request))
      if (!this.#isReading) void this.#run()
    }).finally(() => forgetSignal())
  }

  has(id: number): boolean {
    const page = this.#pageAfter(id - 1)
    return page !== undefined && includes(page, id)
  }

  /** Drops the events up to `toId`, including those of a read in flight. */
  trim(toId: number): void {
    this.#trimmedId = toId
    for (const page of this.#pages.splice(0, indexAfter(this.#pages, toId))) {
      page.events.length = 0
      uncount(page)
    }
    const [oldest] = this.#pages
    oldest?.events.splice(0, toId + 1 - firstIdOf(oldest))
  }

  clear(): void {
    for (const page of this.#pages.splice(0)) retire(page)
    this.#unused.set(Infinity)
  }

  /** Clears the cache, and keeps it empty. */
  close(): void {
    this.#isClosed = true
    this.clear()
  }

  async #run(): Promise<void> {
    this.#isReading = true
    while (this.#requests.size > 0) {
      // The page of the replay that is furthest behind also serves those just ahead of it.
      const request = [...this.#requests].reduce((a, b) => (b.afterId < a.afterId ? b : a))
      try {
        await this.#serve(request)
      } catch (error) {
        this.#requests.delete(request)
        request.reject(error)
      }
    }
    this.#isReading = false
  }

  /** Leaves the request waiting if its page is trimmed meanwhile, since later events may still be stored. */
  async #serve(request: PageRequest): Promise<void> {
    const next = this.#pageAfter(request.afterId)
    const afterId = Math.max(request.afterId, this.#trimmedId)
    const toId = Math.min(request.toId, next ? firstIdOf(next) - 1 : Infinity)
    const read = afterId < toId ? await this.#read(afterId, toId) : undefined
    const page = read?.events.length ? this.#add(read) : toId < request.toId ? next : undefined
    if (!page) return this.#resolve(request)
    if (page.events.length === 0) return
    for (const other of this.#requests) {
      if (other === request || includes(page, other.afterId + 1)) this.#resolve(other, page)
    }
    if (!page.siblings) retire(page)
  }

  #resolve(request: PageRequest, page?: CachedPage): void {
    this.#requests.delete(request)
    if (page) request.lease?.hold(page, request.afterId)
    request.resolve(page?.events ?? [])
  }

  /** The page with the oldest cached event after this ID. */
  #pageAfter(id: number): CachedPage | undefined {
    return this.#pages[indexAfter(this.#pages, id)]
  }

  #add({ events, length }: Page): CachedPage {
    const lastId = (events.at(-1) as BusEvent).id
    const cost = length + events.length * EVENT_OVERHEAD
    const maxCost = Math.min(Math.max(memoryLimit() / 2, MIN_CACHED_LENGTH), MAX_CACHED_LENGTH)
    const siblings = this.#isClosed || cost > maxCost ? undefined : this.#pages
    const page = { events, lastId, cost, siblings, leases: 0 }
    allPages.add(page)
    totalCost += cost
    if (siblings) {
      siblings.splice(indexAfter(siblings, lastId), 0, page)
      this.#use(page)
      this.trim(this.#trimmedId)
    }
    for (const oldest of allPages) {
      if (totalCost <= maxCost || oldest === page) break
      oldest.siblings?.splice(indexAfter(oldest.siblings, oldest.lastId - 1), 1)
      oldest.events = []
      uncount(oldest)
    }
    return page
  }

  #use(page: CachedPage): void {
    allPages.delete(page)
    allPages.add(page)
    this.#unused.set(Date.now() + KEEP_UNUSED_MS)
  }
}

function firstIdOf({ events }: CachedPage): number {
  return (events[0] as BusEvent).id
}

function includes(page: CachedPage, id: number): boolean {
  return id >= firstIdOf(page) && id < firstIdOf(page) + page.events.length
}

/** The index of the first page that has an event after this ID. */
function indexAfter(pages: readonly CachedPage[], id: number): number {
  let low = 0
  let high = pages.length
  while (low < high) {
    const middle = (low + high) >> 1
    if ((pages[middle] as CachedPage).lastId > id) high = middle
    else low = middle + 1
  }
  return low
}

/** For a page that its log no longer lists. Replays that are reading it keep it, so it counts until they leave. */
function retire(page: CachedPage): void {
  page.siblings = undefined
  if (page.leases === 0) uncount(page)
}

function uncount(page: CachedPage): void {
  if (allPages.delete(page)) totalCost -= page.cost
}
